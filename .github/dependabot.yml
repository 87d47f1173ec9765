# One grouped pull request a month for each ecosystem. Python's lock files are updated by the commands in their first lines.
version: 2
updates:
  - package-ecosystem: gomod
    directories:
      - /
      - /kube
      - /examples/controller
      - /examples/gocron
      - /test
      - /test/bench
      - /test/guards/orms
      - /test/kubernetes
      - /test/kubernetes/chart
      - /test/kubernetes/kube
    schedule: {interval: monthly}
    groups:
      go: {patterns: ["*"]}
    ignore:
      # raft v1.8.0 needs a go-metrics that lacks the package compat, which raft-boltdb imports.
      - {dependency-name: github.com/hashicorp/raft, versions: ["> 1.7.3"]}
      - {dependency-name: github.com/hashicorp/go-metrics, versions: [">= 0.7.0"]}
      - {dependency-name: github.com/highwater/highwater*} # scripts/start-next-version sets these

  - package-ecosystem: npm
    directories: [/clients/typescript, /clients/typescript/tools/*]
    schedule: {interval: monthly}
    groups:
      npm: {patterns: ["*"]}
    ignore:
      # typescript-eslint and TypeDoc cannot use TypeScript 7, so their folders keep TypeScript 6.
      - {dependency-name: typescript, update-types: ["version-update:semver-major"]}

  - package-ecosystem: maven
    directories: [/clients/java, /examples/spring-billing]
    schedule: {interval: monthly}
    groups:
      maven: {patterns: ["*"]}
    ignore:
      - {dependency-name: "io.github.highwater:*"}
      # The libraries are tested with both Spring Boot 3 and 4, so each version stays within its major release.
      - {dependency-name: "org.springframework.*", update-types: ["version-update:semver-major"]}

  - package-ecosystem: github-actions
    directory: /
    schedule: {interval: monthly}
    groups:
      actions: {patterns: ["*"]}
