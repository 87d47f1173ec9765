<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>

  <parent>
    <groupId>io.github.highwater</groupId>
    <artifactId>highwater-parent</artifactId>
    <version>0.18.0</version>
    <relativePath>../../../../clients/java</relativePath>
  </parent>
  <artifactId>comparison</artifactId>
  <description>The Java workers of scripts/compare</description>

  <properties>
    <module.name>comparison</module.name>
  </properties>

  <dependencies>
    <dependency>
      <groupId>io.github.highwater</groupId>
      <artifactId>highwater-client</artifactId>
      <version>${project.version}</version>
    </dependency>
    <dependency>
      <groupId>org.apache.curator</groupId>
      <artifactId>curator-recipes</artifactId>
      <version>5.9.0</version>
      <exclusions>
        <!-- Without a configuration, Logback would log every request. -->
        <exclusion>
          <groupId>ch.qos.logback</groupId>
          <artifactId>*</artifactId>
        </exclusion>
      </exclusions>
    </dependency>
  </dependencies>
</project>
