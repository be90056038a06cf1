package client_test

import (
	"os"
	"strings"
	"testing"
)

// The page shows the example, which compiles.
func TestClientsPage(t *testing.T) {
	page, err := os.ReadFile("../docs/clients.md")
	if err != nil {
		t.Fatal(err)
	}
	example, err := os.ReadFile("service_example_test.go")
	if err != nil {
		t.Fatal(err)
	}
	_, code, _ := strings.Cut(string(page), "\n### A service that never waits\n")
	_, code, _ = strings.Cut(code, "```go\n")
	code, _, ok := strings.Cut(code, "```\n")
	if !ok || len(code) < 100 || !strings.Contains(string(example), code) {
		t.Errorf("the service of docs/clients.md#a-service-that-never-waits does not stand in service_example_test.go:\n%s", code)
	}
}
