# The README's commands, the Go linters, govulncheck, CI's part of two stages, the PostgreSQL guard, the Python client's
# transactions, and the unit tests of the Java and TypeScript clients.
# CONTRIBUTING.md describes the other tests.
name: Test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  quick:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: 1.27.x
          check-latest: true
      - run: go run ./examples/invoice-worker
      - run: go test -short ./...
      - run: make lint
      - run: go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 ./...

  raft:
    strategy:
      fail-fast: false
      matrix:
        stage: [cluster, simulation]
    runs-on: ubuntu-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # tests build earlier releases
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: 1.27.x
          check-latest: true
      - run: scripts/test-all --ci ${{ matrix.stage }}

  postgres:
    runs-on: ubuntu-latest
    container:
      image: golang:1.27-bookworm # the tests expect Debian's servers
      options: --init # reaps the servers that tests kill
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: apt-get update
      - run: apt-get install -y --no-install-recommends postgresql postgresql-15-partman pgbouncer procps
      - run: useradd --create-home tester && chown -R tester .
      - name: Test, and fail if a test is skipped
        shell: bash # with pipefail
        run: |
          runuser -u tester -- go -C test test -v -timeout 40m ./guards/{postgres,fence,fencepgx} | tee /tmp/log
          grep -q -e '--- PASS' /tmp/log && ! grep -e '--- SKIP' /tmp/log

  python:
    runs-on: ubuntu-latest
    container:
      image: python:3.15-bookworm
      options: --init
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: 1.27.x
          check-latest: true
      - run: apt-get update
      - run: apt-get install -y --no-install-recommends postgresql mariadb-server sqlite3 procps libmariadb-dev
      - run: python3 -m venv /var/cache/highwater/python # where the tests look for it
      - run: /var/cache/highwater/python/bin/pip install --no-deps -r clients/python/requirements/tests.txt
      - run: useradd --create-home tester && chown -R tester .
      - name: Test, and fail if a test is skipped
        shell: bash # with pipefail
        run: |
          runuser -u tester -- go -C test test -v -timeout 40m ./clients/scenarios \
            -run 'PythonHolds|PythonTransactions|PythonRandom|FencedBlocks/python' | tee /tmp/log
          grep -q -e '--- PASS' /tmp/log && ! grep -e '--- SKIP' /tmp/log

  java:
    runs-on: ubuntu-latest
    container: maven:3.10-eclipse-temurin-25
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: scripts/check-java

  typescript:
    runs-on: ubuntu-latest
    container:
      image: node:26-bookworm
      options: --init
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE" # the container's user does not own it
      - uses: actions/setup-go@v6
        with:
          go-version: 1.27.x
          check-latest: true
      - run: clients/typescript/scripts/install --ci
      - name: Run the tests that need no database, and fail if a test is skipped
        shell: bash # with pipefail
        run: |
          go -C test test -v ./clients/scenarios \
            -run 'TypeScriptHolds/^(client|retries|overload|events|tls|waits|network|testing|patterns)$' | tee /tmp/log
          grep -q -e '--- PASS' /tmp/log && ! grep -e '--- SKIP' /tmp/log
