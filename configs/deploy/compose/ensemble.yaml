# A ZooKeeper ensemble of three Quorate members, without TLS. See docs/ensemble-containers.md.
name: quorate-ensemble

x-member: &member
  image: quorate:0.11.0
  restart: unless-stopped
  stop_grace_period: 45s
  read_only: true

x-environment: &environment
  ZOO_SERVERS: server.1=zk-1:2888:3888;2181 server.2=zk-2:2888:3888;2181 server.3=zk-3:2888:3888;2181

services:
  zk-1:
    <<: *member
    environment:
      <<: *environment
      ZOO_MY_ID: 1
    ports: ["127.0.0.1:2181:2181"]
    volumes: ["zk-1:/var/lib/quorate"]
  zk-2:
    <<: *member
    environment:
      <<: *environment
      ZOO_MY_ID: 2
    ports: ["127.0.0.1:2182:2181"]
    volumes: ["zk-2:/var/lib/quorate"]
  zk-3:
    <<: *member
    environment:
      <<: *environment
      ZOO_MY_ID: 3
    ports: ["127.0.0.1:2183:2181"]
    volumes: ["zk-3:/var/lib/quorate"]

volumes:
  zk-1:
  zk-2:
  zk-3:
