<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>swarmd</short>
  <description>Traffic between the nodes of a swarmd cluster: management (2377), gossip (7946), container networks (4789), encryption (4790) and encrypted container networks (ESP).</description>
  <port protocol="tcp" port="2377"/>
  <port protocol="tcp" port="7946"/>
  <port protocol="udp" port="7946"/>
  <port protocol="udp" port="4789"/>
  <port protocol="udp" port="4790"/>
  <protocol value="esp"/>
</service>
