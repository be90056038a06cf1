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

// TestOnlyTheChangelogNamesCommits checks that each release has its commit under its heading, and that pages name releases by their numbers.
func TestOnlyTheChangelogNamesCommits(t *testing.T) {
	heading := regexp.MustCompile("(?m)^## v\\S+\n\nCommit `([0-9a-f]{7})`, feature level \\d+\\.")
	changelog, released := read(t, "CHANGELOG.md"), map[string]bool{}
	for _, m := range heading.FindAllStringSubmatch(changelog, -1) {
		released[m[1]] = true
	}
	commits := regexp.MustCompile(`\b[0-9a-f]{40}\b`).FindAllString(read(t, ".ci/compatible"), -1)
	if len(commits) == 0 {
		t.Fatal(".ci/compatible names no release")
	}
	for _, commit := range commits {
		if !released[commit[:7]] {
			t.Errorf("CHANGELOG.md has no version with the commit %s and a feature level under its heading", commit[:7])
		}
	}
	for _, page := range pages(t) {
		text := heading.ReplaceAllString(read(t, page), "")
		for commit := range released {
			if strings.Contains(text, commit) {
				t.Errorf("%s names the commit %s: name its version", page, commit)
			}
		}
	}
}
