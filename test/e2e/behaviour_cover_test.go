//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tidwall/gjson"
)

// checkCasesCover demands a case that succeeds for each route and command of the release. A refused case is not enough, since two
// programs also agree about a case that is misspelt.
func checkCasesCover(t *testing.T, release string, succeeded []string) {
	missing := append(routesWithoutCase(t, release, succeeded), commandsWithoutCase(t, release, succeeded)...)
	var exempt []string
	for _, reason := range readParagraphs(t, behaviourDir+"/exempt.txt") {
		exempt = append(exempt, reason.lines...)
	}
	for _, name := range missing {
		if !slices.Contains(exempt, name) {
			t.Errorf("no case succeeds with %s: add one to %s/scripts", name, behaviourDir)
		}
	}
	for _, name := range exempt {
		if !slices.Contains(missing, name) {
			t.Errorf("exempt.txt names %s, which has a case or does not exist", name)
		}
	}
}

func routesWithoutCase(t *testing.T, release string, cases []string) (missing []string) {
	p := startPlayer(t, release)
	p.awaitServer()
	description, err := p.play(paragraph{head: "GET /openapi.json"})
	paths := gjson.Get(jsonText(description.body), "paths").Map()
	if err != nil || len(paths) == 0 {
		t.Fatalf("the release lists no routes: %s, %v", description.status, err)
	}
	parameter := regexp.MustCompile(`\{\w+\}`)
	for path, methods := range paths {
		for method := range methods.Map() {
			route := strings.ToUpper(method) + " " + path
			pattern := regexp.MustCompile("^" + parameter.ReplaceAllString(route, `[^/ ?]+`) + `($|[ ?])`)
			matches := func(c string) bool { return pattern.MatchString(withNamespace(c)) }
			if !slices.ContainsFunc(cases, matches) {
				missing = append(missing, route)
			}
		}
	}
	return missing
}

func commandsWithoutCase(t *testing.T, release string, cases []string) []string {
	dir := t.TempDir()
	written := startCommand(t, release, os.Environ(), "docs", dir).wait()
	pages, _ := filepath.Glob(filepath.Join(dir, "spex_*.md")) // the pattern is valid
	if len(pages) == 0 {
		t.Fatalf("the release lists no commands: %s", written.stderr)
	}
	var commands []string
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		name := strings.ReplaceAll(strings.TrimSuffix(filepath.Base(page), ".md"), "_", " ")
		onlyGroups := strings.Contains(string(text), name+" COMMAND\n")
		if !onlyGroups {
			commands = append(commands, name)
		}
	}
	covered := map[string]bool{}
	for _, c := range cases {
		line, longest := strings.TrimPrefix(c, "$ ")+" ", ""
		for _, name := range commands {
			if strings.HasPrefix(line, name+" ") && len(name) > len(longest) {
				longest = name
			}
		}
		covered[longest] = true
	}
	return slices.DeleteFunc(commands, func(name string) bool { return covered[name] })
}
