<?xml version="1.0" encoding="UTF-8"?>
<!-- JaCoCo's agent and its command line. -Dkafka=VERSION gives JaCoCo's version. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>quorate.tests</groupId>
  <artifactId>jacoco</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency><groupId>org.jacoco</groupId><artifactId>org.jacoco.agent</artifactId><version>${kafka}</version><classifier>runtime</classifier></dependency>
    <dependency><groupId>org.jacoco</groupId><artifactId>org.jacoco.cli</artifactId><version>${kafka}</version><classifier>nodeps</classifier></dependency>
  </dependencies>
</project>
