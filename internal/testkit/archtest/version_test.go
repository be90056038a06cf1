package archtest

import (
	"regexp"
	"strings"
	"testing"
)

// TestOneVersion compares every place that names the version with the program.
func TestOneVersion(t *testing.T) {
	program := regexp.MustCompile(`const version = "v(.+)"`).FindStringSubmatch(read(t, "cmd/spex/version.go"))
	if program == nil {
		t.Fatal("cmd/spex/version.go has no version")
	}
	for file, pattern := range map[string]string{
		"deploy/helm/spex/Chart.yaml":      `(?m)^(?:version|appVersion): "?([^"\n]+)`,
		"deploy/docker/Dockerfile":         `image\.version="([^"]+)"`,
		"sdk/elixir/mix.exs":               ` version: "(.+)"`,
		"sdk/python/pyproject.toml":        `(?m)^version = "(.+)"`,
		"sdk/typescript/package.json":      `"version": "(.+)"`,
		"sdk/typescript/package-lock.json": `"@spexio/client",\s+"version": "(.+)"`,
		"CHANGELOG.md":                     `(?s)\A.*?\n## v(\S+)`,
		"docs/upgrading.md":                `\| v(\S+) \|.*\n\n`,
		"docs/getting-started.md":          `spex_v([^_]+)_`,
		"docs/kubernetes.md":               `registry\.example/spex:(\S+)`,
		"test/chart/kubernetes_test.go":    `registry\.example/spex:(\S+)`,
	} {
		found := regexp.MustCompile(pattern).FindAllStringSubmatch(read(t, file), -1)
		if len(found) == 0 {
			t.Errorf("%s names no version", file)
		}
		for _, m := range found {
			if m[1] != program[1] {
				t.Errorf("%s has the version %s, and the program has %s", file, m[1], program[1])
			}
		}
	}
}

// TestOnlyTheTableOfVersionsNamesCommits checks that the table has each release, and that pages name releases by their numbers.
func TestOnlyTheTableOfVersionsNamesCommits(t *testing.T) {
	table := section(t, read(t, "docs/upgrading.md"), "Versions")
	commits := regexp.MustCompile(`\b[0-9a-f]{40}\b`).FindAllString(read(t, ".ci/compatible"), -1)
	if len(commits) == 0 {
		t.Fatal(".ci/compatible names no release")
	}
	for _, commit := range commits {
		short := commit[:7]
		if !strings.Contains(table, "| `"+short+"` |") {
			t.Errorf("the table of docs/upgrading.md lacks the release %s", short)
		}
		for _, page := range pages(t) {
			if strings.Contains(strings.Replace(read(t, page), table, "", 1), short) {
				t.Errorf("%s names the commit %s: name its version", page, short)
			}
		}
	}
}
