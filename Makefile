# Shortcuts for the commands in CONTRIBUTING.md.
.DEFAULT_GOAL := help
.PHONY: help build test lint fmt release

help: ## List the targets
	@awk -F ':.*## ' '/^[a-z]+:.*## / { printf "make %-8s %s\n", $$1, $$2 }' Makefile

build: ## Build bin/highwater
	go build -o bin/ ./cmd/highwater

test: ## Run the quick tests; scripts/test-all runs the others
	go test -short ./...

lint: ## Run gofmt, go mod tidy, vet and staticcheck on the main module and its tests
	scripts/lint-go . test

fmt: ## Format the Go files
	gofmt -w .

release: ## Build the release into dist/
	scripts/release
