http:
  routers:
    site: {rule: "Host(`@SITE@`)", service: task, tls: {}}
  services:
    task:
      loadBalancer:
        servers: [{url: "http://@TASK@"}]
tls:
  certificates: [{certFile: "@DIR@/certificate.pem", keyFile: "@DIR@/key.pem"}]
