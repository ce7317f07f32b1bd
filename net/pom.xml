<?xml version="1.0" encoding="UTF-8"?>
<!-- Builds the Java artifacts together. It is not their parent and is not released, so each of their poms stands alone. -->
<project xmlns="http://maven.apache.org/POM/4.0.0" xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
    xsi:schemaLocation="http://maven.apache.org/POM/4.0.0 https://maven.apache.org/xsd/maven-4.0.0.xsd">
  <modelVersion>4.0.0</modelVersion>

  <groupId>palisade</groupId>
  <artifactId>palisade-reactor</artifactId>
  <version>0</version>
  <packaging>pom</packaging>

  <modules>
    <module>java</module>
    <module>spring</module>
  </modules>

  <properties>
    <maven.install.skip>true</maven.install.skip>
    <maven.deploy.skip>true</maven.deploy.skip>
  </properties>

  <build>
    <plugins>
      <plugin>
        <artifactId>maven-install-plugin</artifactId>
        <version>3.2.0</version>
      </plugin>
    </plugins>
  </build>
</project>
