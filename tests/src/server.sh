# Becomes process 1 of a test server: a copy-on-write view of $IMAGE, whose changes go to $DISK. The daemon logs to $LOG.
set -e
mkdir "$DISK"
cd "$DISK"
mkdir changes work root
mount -t overlay overlay -o "lowerdir=$IMAGE,upperdir=changes,workdir=work" root
# Container engines need a file system that is no overlay.
for store in docker containerd; do
  mkdir $store root/var/lib/$store
  mount --bind $store root/var/lib/$store
done
cd root
mount -t proc proc proc
mount -t sysfs -o ro sysfs sys 2>/dev/null || mount --bind -o ro /sys sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
for scratch in run dev; do mount -t tmpfs -o mode=755 tmpfs $scratch; done
for device in null zero full random urandom tty ptmx; do cp -a /dev/$device dev; done
mkdir dev/net
cp -a /dev/net/tun dev/net

hostname >etc/hostname
echo "127.0.0.1 localhost $(hostname)" >etc/hosts
cp /etc/resolv.conf etc/resolv.conf
touch var/log/swarmd.log
mount --bind "$LOG" var/log/swarmd.log
mkdir etc/systemd/system/swarmd.service.d
printf '[Service]\nStandardOutput=append:/var/log/swarmd.log\nEnvironment=SWARMD_DEFAULT_ACME_DIRECTORY=%s\n' \
  "$SWARMD_DEFAULT_ACME_DIRECTORY" >etc/systemd/system/swarmd.service.d/tests.conf

pivot_root . media
export PATH=/usr/sbin:/usr/bin
umount --lazy /media
mount --make-rshared /
exec unshare --ipc setpriv --bounding-set -sys_module,-sys_time env -i container=test /lib/systemd/systemd --show-status=no
