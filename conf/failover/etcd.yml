# The first of three members of etcd: etcd --config-file etcd.yml
# On the other machines, change the name and the four URLs below it.
# Keep data-dir off the disk of a busy commit log: etcd syncs every write.
name: etcd-1
listen-client-urls: http://10.0.0.1:2379
advertise-client-urls: http://10.0.0.1:2379
listen-peer-urls: http://10.0.0.1:2380
initial-advertise-peer-urls: http://10.0.0.1:2380

initial-cluster: etcd-1=http://10.0.0.1:2380,etcd-2=http://10.0.0.2:2380,etcd-3=http://10.0.0.3:2380
data-dir: /var/lib/etcd/rmq
# Controllers use the JSON gateway, which etcd 3.4 turns off when it reads a file.
enable-grpc-gateway: true
# A member that returns from a partition then forces no election.
pre-vote: true
auto-compaction-mode: periodic
auto-compaction-retention: "24h"
