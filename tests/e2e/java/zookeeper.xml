<?xml version="1.0" encoding="UTF-8"?>
<!-- An old ZooKeeper server. Its version is given with -Dkafka=VERSION, as for the other lists (tests/e2e/java/artifacts.py). -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>quorate.tests</groupId>
  <artifactId>old-zookeeper</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.apache.zookeeper</groupId>
      <artifactId>zookeeper</artifactId>
      <version>${kafka}</version>
    </dependency>
  </dependencies>
</project>
