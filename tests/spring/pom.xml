<?xml version="1.0" encoding="UTF-8"?>
<!-- Builds the application together with the adapter, so that nothing has to be installed. -->
<project xmlns="http://maven.apache.org/POM/4.0.0" xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
    xsi:schemaLocation="http://maven.apache.org/POM/4.0.0 https://maven.apache.org/xsd/maven-4.0.0.xsd">
  <modelVersion>4.0.0</modelVersion>

  <groupId>shop</groupId>
  <artifactId>reactor</artifactId>
  <version>0</version>
  <packaging>pom</packaging>

  <modules>
    <module>../../net/java</module>
    <module>../../net/spring</module>
    <module>shop</module>
  </modules>
</project>
