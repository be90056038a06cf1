package archtest

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/query"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/storage/settings"
	"github.com/spexio/spex/ring"
	"github.com/spexio/spex/transport"
	"github.com/spexio/spex/transport/httpapi"
)

// limits are the constants of docs/guarantees.md#limits.
var limits = map[string]int{
	"spec.MaxIdentifierBytes":           spec.MaxIdentifierBytes,
	"spec.MaxNameBytes":                 spec.MaxNameBytes,
	"spec.MaxNamespaceBytes":            spec.MaxNamespaceBytes,
	"spec.MaxMetaKeys":                  spec.MaxMetaKeys,
	"spec.MaxMetaBytes":                 spec.MaxMetaBytes,
	"spec.MaxRequestIDBytes":            spec.MaxRequestIDBytes,
	"settings.MinRemembered":            settings.MinRemembered,
	"settings.MaxRemembered":            settings.MaxRemembered,
	"spec.MaxBatch":                     spec.MaxBatch,
	"api.MaxAfter":                      api.MaxAfter,
	"catalog.MaxWatermarks":             catalog.MaxWatermarks,
	"fsm.MaxSourceMarks":                fsm.MaxSourceMarks,
	"fsm.MaxHeldOfOne":                  fsm.MaxHeldOfOne,
	"judge.MaxReplayed":                 judge.MaxReplayed,
	"fsm.MaxHeld":                       fsm.MaxHeld,
	"fsm.MaxHeldBytes":                  fsm.MaxHeldBytes,
	"spec.DefaultHistoryLimit":          spec.DefaultHistoryLimit,
	"spec.MaxHistoryLimit":              spec.MaxHistoryLimit,
	"spec.MaxTransitions":               spec.MaxTransitions,
	"spec.MaxDataFields":                spec.MaxDataFields,
	"spec.MaxDataBytes":                 spec.MaxDataBytes,
	"spec.MaxDeclaredFields":            spec.MaxDeclaredFields,
	"spec.MaxRules":                     spec.MaxRules,
	"spec.MaxKeyFields":                 spec.MaxKeyFields,
	"spec.MaxExpressionNodes":           spec.MaxExpressionNodes,
	"spec.MaxKeys":                      spec.MaxKeys,
	"spec.MaxTotalsBytes":               spec.MaxTotalsBytes,
	"spec.MaxOnceKeys":                  spec.MaxOnceKeys,
	"spec.MaxLinks":                     spec.MaxLinks,
	"settings.MaxSpecificationVersions": settings.MaxSpecificationVersions,
	"machine.MaxDeviations":             machine.MaxDeviations,
	"judge.MaxFrontierPlaces":           judge.MaxFrontierPlaces,
	"transport.MaxWatches":              transport.MaxWatches,
	"transport.MaxRequestBytes":         transport.MaxRequestBytes,
	"httpapi.DefaultMaxBody":            httpapi.DefaultMaxBody,
	"httpapi.DefaultMaxUpload":          httpapi.DefaultMaxUpload,
	"httpapi.DefaultMaxRequests":        httpapi.DefaultMaxRequests,
	"ring.MaxMembers":                   ring.MaxMembers,
	"ring.MaxShards":                    ring.MaxShards,
}

func read(t *testing.T, name string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join("..", "..", "..", filepath.FromSlash(name)))
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// rows returns the cells of the tables in a Markdown text, without the heads.
func rows(text string) (cells [][]string) {
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if !strings.HasPrefix(line, "|") || strings.HasPrefix(line, "|---") {
			continue
		}
		var row []string
		for _, c := range strings.Split(strings.Trim(line, "|"), "|") {
			row = append(row, strings.TrimSpace(c))
		}
		cells = append(cells, row)
	}
	return cells
}

func section(t *testing.T, text, heading string) string {
	t.Helper()
	_, rest, ok := strings.Cut(text, "\n## "+heading+"\n")
	if !ok {
		t.Fatalf("there is no section %q", heading)
	}
	text, _, _ = strings.Cut(rest, "\n## ")
	return text
}

// documentedLimit matches a number, its unit, and the hidden name of its constant.
var documentedLimit = regexp.MustCompile(`(\d[\d,.]*)(?: (bytes|KiB|MiB))?<!--([\w.]+)-->`)

// limitOf returns the value of a number with a unit.
func limitOf(number, unit string) int {
	n, _ := strconv.Atoi(strings.ReplaceAll(number, ",", ""))
	return n << map[string]int{"KiB": 10, "MiB": 20}[unit]
}

func TestDocumentedLimitsAreTheConstants(t *testing.T) {
	seen := map[string]bool{}
	tables := section(t, read(t, "docs/guarantees.md"), "Limits")
	for _, row := range rows(tables) {
		found := documentedLimit.FindAllStringSubmatch(row[1], -1)
		if len(found) == 0 && row[1] != "Limit" {
			t.Errorf("docs/guarantees.md names no constant for %q: write <!--package.Name--> behind the number", row[0])
		}
		for _, m := range found {
			name := m[3]
			seen[name] = true
			if want, known := limits[name]; !known {
				t.Errorf("docs/guarantees.md names %s, which this test does not know", name)
			} else if limitOf(m[1], m[2]) != want {
				t.Errorf("docs/guarantees.md says %s %s of %s, which is %v", m[1], m[2], name, want)
			}
		}
	}
	for name := range limits {
		if !seen[name] {
			t.Errorf("docs/guarantees.md does not have %s", name)
		}
	}
}

func TestHelpExplainsEveryNameOfASearch(t *testing.T) {
	help := read(t, "docs/cli/spex_instance_list.md")
	for _, name := range query.Names() {
		if !strings.Contains(help, "\n    "+name+"  ") {
			t.Errorf("the help of 'spex instance list' has no line for %s", name)
		}
	}
}

var (
	flagLine      = regexp.MustCompile(`(?m)^ +(?:-\w, |    )--([a-z-]+) ?(.*)$`)
	quotedFlag    = regexp.MustCompile("`--([a-z-]+)`")
	quotedDefault = regexp.MustCompile("`--([a-z-]+)` (\\(default [^)]+\\))")
	exampleKey    = regexp.MustCompile(`(?m)^([a-z_]+): `)
)

// TestEverySettingIsDocumented compares the page with the generated reference of the command, which in turn is compared with the flags.
// Each setting has a help text. The flags, the defaults and the YAML keys that the page quotes are those of the command.
func TestEverySettingIsDocumented(t *testing.T) {
	page := read(t, "docs/production.md")
	options, _, ok := strings.Cut(read(t, "docs/cli/spex_server.md"), "### Options inherited")
	if !ok {
		t.Fatal("docs/cli/spex_server.md has another form than expected")
	}
	help := map[string]string{}
	for _, f := range flagLine.FindAllStringSubmatch(options[strings.Index(options, "### Options"):], -1) {
		help[f[1]] = f[2]
	}
	if delete(help, "help"); len(help) < 10 {
		t.Fatalf("found %d flags only", len(help))
	}
	for _, m := range quotedFlag.FindAllStringSubmatch(section(t, page, "Settings"), -1) {
		if help[m[1]] == "" {
			t.Errorf("docs/production.md has --%s, which the command lacks", m[1])
		}
	}
	for name, text := range help {
		if len(strings.Fields(text)) < 4 {
			t.Errorf("the help of --%s does not explain it: %q", name, text)
		}
	}
	defaults := quotedDefault.FindAllStringSubmatch(page, -1)
	keys := exampleKey.FindAllStringSubmatch(section(t, page, "Install the nodes"), -1)
	if len(defaults) == 0 || len(keys) == 0 {
		t.Errorf("found %d defaults and %d YAML keys", len(defaults), len(keys))
	}
	for _, m := range defaults {
		if !strings.HasSuffix(help[m[1]], m[2]) {
			t.Errorf("docs/production.md says %s of --%s, whose help is %q", m[2], m[1], help[m[1]])
		}
	}
	for _, m := range keys {
		if help[strings.ReplaceAll(m[1], "_", "-")] == "" {
			t.Errorf("docs/production.md has the key %s, which is no setting", m[1])
		}
	}
}

var link = regexp.MustCompile(`\]\(([^)#\s]*)(#[^)]*)?\)`)

// anchors returns what links to the headings of a page end in, as GitHub makes them.
func anchors(page string) map[string]bool {
	found, code := map[string]bool{}, false
	for line := range strings.Lines(page) {
		if strings.HasPrefix(line, "```") {
			code = !code
		}
		if heading := strings.TrimLeft(line, "#"); !code && heading != line {
			found[anchor(heading)] = true
		}
	}
	return found
}

func anchor(heading string) string {
	heading = strings.ToLower(strings.TrimSpace(heading))
	return strings.ReplaceAll(notInAnchor.ReplaceAllString(heading, ""), " ", "-")
}

var notInAnchor = regexp.MustCompile(`[^\w\- ]`)

// shipped has a pattern for each group of texts, beside the pages and the Go sources, that may link to the manual.
var shipped = []string{
	`^sdk/(.*/)?README\.md$`,
	`^sdk/.*\.(exs?|py|m?ts|json|toml)$`,
	`^internal/server/console/assets/.*\.(js|html|css|svg)$`,
	`^transport/httpapi/[^/]*\.json$`,
	`^fsm/testdata/.*\.(txt|yaml|json)$`,
	`^fsm/catalog/testdata/.*\.txt$`,
}

// untracked matches the directories that tools fill. A source archive has no git to ask.
var untracked = regexp.MustCompile(`(^|/)(\.git|node_modules|__pycache__|testdata/rapid)$|` +
	`^(sdk|examples)/[^/]+/(_build|build|deps|dist|tmp|venv|\.[^/]+)$`)

// sources returns the files whose paths from the root match the patterns. Each pattern must match a file.
func sources(t *testing.T, patterns ...string) []string {
	t.Helper()
	var all, found []string
	err := fs.WalkDir(os.DirFS(filepath.Join("..", "..", "..")), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && untracked.MatchString(name):
			return fs.SkipDir
		case entry.Type().IsRegular():
			all = append(all, name)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, pattern := range patterns {
		wanted, before := regexp.MustCompile(pattern), len(found)
		for _, name := range all {
			if wanted.MatchString(name) {
				found = append(found, name)
			}
		}
		if len(found) == before {
			t.Fatalf("no file matches %s", pattern)
		}
	}
	return found
}

// TestLinksLeadSomewhere follows the links of all pages and shipped texts, to the heading if they name one.
func TestLinksLeadSomewhere(t *testing.T) {
	links := 0
	for _, page := range append(pages(t), sources(t, shipped...)...) {
		for _, m := range link.FindAllStringSubmatch(read(t, page), -1) {
			// In code, handlers[kind](step) looks like a link, so only links to pages count there.
			mayBeCode := path.Ext(page) != ".md" && path.Ext(m[1]) != ".md"
			if mayBeCode || strings.Contains(m[1], "://") {
				continue
			}
			links++
			target := page
			if m[1] != "" {
				target = path.Join(path.Dir(page), m[1])
			}
			if _, err := os.Stat(filepath.Join("..", "..", "..", filepath.FromSlash(target))); err != nil {
				t.Errorf("%s: the link to %s leads nowhere", page, m[1])
			} else if m[2] != "" && strings.HasSuffix(target, ".md") && !anchors(read(t, target))[m[2][1:]] {
				t.Errorf("%s: %s has no heading for the link to %s", page, target, m[2])
			}
		}
	}
	if links == 0 {
		t.Error("found no link")
	}
}

// namedPage matches the path of a page, with a quoted heading before it or an anchor behind it. In a Go string, the quotes are escaped.
var namedPage = regexp.MustCompile(`(?:"([^"\\\n]+)\\?" (?:in|of) )?\b(docs/[\w/-]+\.md)(?:#([\w-]+))?`)

// TestNamedPagesExist checks the pages and headings to which errors, help, comments, the chart, scripts and shipped texts send people.
func TestNamedPagesExist(t *testing.T) {
	root := os.DirFS(filepath.Join("..", "..", ".."))
	own := sources(t, `\.go$|^Makefile$|^(\.ci|\.github|deploy|docs/examples|examples|proto)/`)
	headings := 0
	for _, name := range append(own, sources(t, shipped...)...) {
		for line := range strings.Lines(read(t, name)) {
			if !strings.Contains(line, "docs/") {
				continue
			}
			line = strings.ReplaceAll(line, `\n`, " ") // in a string, a path may follow an escaped line break
			for _, m := range namedPage.FindAllStringSubmatch(line, -1) {
				page, err := fs.ReadFile(root, m[2])
				if err != nil {
					t.Errorf("%s names %s, which does not exist", name, m[2])
				} else if heading := m[1] + m[3]; heading != "" {
					if headings++; !anchors(string(page))[anchor(heading)] {
						t.Errorf("%s names the heading %q, which %s lacks", name, heading, m[2])
					}
				}
			}
		}
	}
	if headings == 0 {
		t.Error("found no page with a heading")
	}
}

// Whatever test or benchmark a page names is there.
func TestNamedTestsExist(t *testing.T) {
	root := filepath.Join("..", "..", "..")
	declared, exists := regexp.MustCompile(`(?m)^func ((?:Test|Benchmark|Fuzz)\w+)\(`), map[string]bool{}
	err := filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, "_test.go") {
			return err
		}
		source, err := os.ReadFile(path)
		for _, m := range declared.FindAllSubmatch(source, -1) {
			exists[string(m[1])] = true
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	named := regexp.MustCompile("`((?:Test|Benchmark|Fuzz)[A-Z]\\w*)[`/]")
	count := 0
	for _, page := range pages(t) {
		for _, m := range named.FindAllStringSubmatch(read(t, page), -1) {
			if count++; !exists[m[1]] {
				t.Errorf("%s: there is no %s", page, m[1])
			}
		}
	}
	if count == 0 {
		t.Error("no page names a test")
	}
}

// pages are the Markdown pages, written or generated, from the root.
func pages(t *testing.T) []string {
	t.Helper()
	found := []string{"README.md", "CONTRIBUTING.md", "CHANGELOG.md", "SECURITY.md"}
	for _, pattern := range []string{"docs/*.md", "docs/*/*.md", "docs/examples/*/*.md"} {
		matches, err := fs.Glob(os.DirFS(filepath.Join("..", "..", "..")), pattern)
		if err != nil || len(matches) == 0 {
			t.Fatalf("%s: %d files, %v", pattern, len(matches), err)
		}
		found = append(found, matches...)
	}
	return found
}
