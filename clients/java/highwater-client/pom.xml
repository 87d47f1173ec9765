<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>

  <parent>
    <groupId>io.github.highwater</groupId>
    <artifactId>highwater-parent</artifactId>
    <version>0.19.0</version>
  </parent>
  <artifactId>highwater-client</artifactId>
  <description>Leases with fencing tokens, and sequences</description>

  <properties>
    <module.name>io.github.highwater</module.name>
  </properties>

  <dependencies>
    <dependency>
      <groupId>com.fasterxml.jackson.core</groupId>
      <artifactId>jackson-core</artifactId>
      <version>${jackson.version}</version>
    </dependency>
  </dependencies>
</project>
