<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>

  <parent>
    <groupId>io.github.highwater</groupId>
    <artifactId>highwater-parent</artifactId>
    <version>0.19.0</version>
  </parent>
  <artifactId>highwater-testing</artifactId>
  <description>An in-memory Highwater client for tests</description>

  <properties>
    <module.name>io.github.highwater.testing</module.name>
  </properties>

  <dependencies>
    <dependency>
      <groupId>io.github.highwater</groupId>
      <artifactId>highwater-client</artifactId>
      <version>${project.version}</version>
    </dependency>
  </dependencies>
</project>
