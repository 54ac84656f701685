apiVersion: v2
name: quorate
description: A quorum of Kafka controllers, or a ZooKeeper ensemble, run by Quorate
type: application
version: 0.11.0
appVersion: 0.11.0
kubeVersion: ">=1.31.0-0"
keywords: [kafka, kraft, zookeeper]
