# The README's commands, go vet, govulncheck, CI's part of two stages, the PostgreSQL guard and the Python client's transactions.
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
      - run: go vet ./...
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
