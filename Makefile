# Shortcuts, all optional: each prints and runs the commands that it stands for.
.DEFAULT_GOAL := help
TOOL := go tool -modfile=tools/go.mod
HTTP := ../transport/httpapi

.PHONY: help build test race e2e lint generate docs tidy demo ci full release

help: ## list the shortcuts
	@grep -E '^[a-z0-9]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/'

build: ## build ./spex
	go build -o spex ./cmd/spex

demo: ## run a cluster with a demo in this terminal
	go run ./cmd/spex dev --demo

test: ## run go test ./... with the seed and the build cache of the gate
	STEPS=test .ci/run

race: ## run the tests that lead to goroutines under the race detector
	AGAIN=1 .ci/full full-race

e2e: ## run the end-to-end tests of the gate
	STEPS=e2e .ci/run

lint: ## gofmt, go vet, staticcheck, buf lint
	gofmt -l .
	go vet ./...
	go vet -tags e2e ./test/...
	$(TOOL) staticcheck -tags e2e ./...
	$(TOOL) buf lint

generate: ## generate the protobuf code and the descriptions of the HTTP API
	$(TOOL) buf generate
	$(TOOL) buf build -o - | go run -C tools ./openapi3 $(HTTP)/spex.swagger.json $(HTTP)/openapi.json $(HTTP)/spex.openapi3.json

docs: ## generate the reference of the commands
	go run ./cmd/spex docs docs/cli
	go test ./cmd/spex -run TestJSONReference -update
	go test ./internal/server -run TestMonitoringNamesMetrics -update
	go test ./internal/ingest -run TestMetricsPage -update

tidy: ## tidy both modules
	go mod tidy
	go mod tidy -C tools

ci: ## run every check that a change must pass
	.ci/run

full: ## run all other tests, with a new seed
	.ci/full

release: ## build the archives, the chart, the clients and their checksums into dist/
	.ci/release
