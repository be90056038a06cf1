package archtest

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/api"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/node/deviations"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/wire/inflight"
	"github.com/spexio/spex/internal/wire/protocol"
	"github.com/spexio/spex/query"
	"github.com/spexio/spex/ring"
	"github.com/spexio/spex/shard"
	"github.com/spexio/spex/shard/store"
	"github.com/spexio/spex/spec"
	"github.com/spexio/spex/transport"
	"github.com/spexio/spex/transport/httpapi"
)

// limits are the constants of docs/limits.md: an int or a time.Duration.
var limits = map[string]any{
	"spec.MaxIdentifierBytes":       spec.MaxIdentifierBytes,
	"spec.MaxNameBytes":             spec.MaxNameBytes,
	"spec.MaxNamespaceBytes":        spec.MaxNamespaceBytes,
	"spec.MaxMetaKeys":              spec.MaxMetaKeys,
	"spec.MaxMetaBytes":             spec.MaxMetaBytes,
	"spec.MaxRequestIDBytes":        spec.MaxRequestIDBytes,
	"fsm.MinRemembered":             fsm.MinRemembered,
	"fsm.MaxRemembered":             fsm.MaxRemembered,
	"spec.MaxCommandBytes":          spec.MaxCommandBytes,
	"spec.MaxBatch":                 spec.MaxBatch,
	"api.MaxAfter":                  api.MaxAfter,
	"mapping.MaxElements":           mapping.MaxElements,
	"mapping.MaxListedSteps":        mapping.MaxListedSteps,
	"fsm.MaxWatermarks":             fsm.MaxWatermarks,
	"fsm.MaxMemos":                  fsm.MaxMemos,
	"api.MaxMemoBytes":              api.MaxMemoBytes,
	"fsm.MaxSources":                fsm.MaxSources,
	"fsm.MaxSourceMarks":            fsm.MaxSourceMarks,
	"spec.MaxSourceBytes":           spec.MaxSourceBytes,
	"fsm.MaxHeldOfOne":              fsm.MaxHeldOfOne,
	"fsm.MaxReplayed":               fsm.MaxReplayed,
	"fsm.MaxHeld":                   fsm.MaxHeld,
	"fsm.MaxHeldBytes":              fsm.MaxHeldBytes,
	"possible.MaxNames":             possible.MaxNames,
	"ledger.MaxNamed":               ledger.MaxNamed,
	"spec.MaxClockTolerance":        spec.MaxClockTolerance,
	"spec.MaxCauseTimeout":          spec.MaxCauseTimeout,
	"spec.DefaultHistoryLimit":      spec.DefaultHistoryLimit,
	"spec.MaxHistoryLimit":          spec.MaxHistoryLimit,
	"spec.MaxSpecNameBytes":         spec.MaxSpecNameBytes,
	"spec.MaxTransitions":           spec.MaxTransitions,
	"spec.MaxDataFields":            spec.MaxDataFields,
	"spec.MaxDataBytes":             spec.MaxDataBytes,
	"spec.MaxDeclaredFields":        spec.MaxDeclaredFields,
	"spec.MaxRules":                 spec.MaxRules,
	"spec.MaxRuleActions":           spec.MaxRuleActions,
	"spec.MaxKeyFields":             spec.MaxKeyFields,
	"spec.MaxTextBytes":             spec.MaxTextBytes,
	"spec.MaxExpressionNodes":       spec.MaxExpressionNodes,
	"spec.MaxKeys":                  spec.MaxKeys,
	"spec.MaxTotalsBytes":           spec.MaxTotalsBytes,
	"spec.MaxPastSteps":             spec.MaxPastSteps,
	"spec.MaxOnceKeys":              spec.MaxOnceKeys,
	"spec.MaxLinks":                 spec.MaxLinks,
	"spec.MaxParts":                 spec.MaxParts,
	"spec.MaxDocumentBytes":         spec.MaxDocumentBytes,
	"api.MaxUploadBytes":            api.MaxUploadBytes,
	"fsm.MaxDeletions":              fsm.MaxDeletions,
	"fsm.MaxSpecificationVersions":  fsm.MaxSpecificationVersions,
	"spec.MaxModelTransitions":      spec.MaxModelTransitions,
	"fsm.MaxDeviations":             fsm.MaxDeviations,
	"fsm.MaxPending":                fsm.MaxPending,
	"fsm.MaxFrontierPlaces":         fsm.MaxFrontierPlaces,
	"api.MaxReviewed":               api.MaxReviewed,
	"api.MaxOwnerBytes":             api.MaxOwnerBytes,
	"api.MaxReasonBytes":            api.MaxReasonBytes,
	"fsm.MaxReviews":                fsm.MaxReviews,
	"spec.MaxPage":                  spec.MaxPage,
	"api.DefaultListPage":           api.DefaultListPage,
	"api.MaxPageTokenBytes":         api.MaxPageTokenBytes,
	"api.MaxDeviations":             api.MaxDeviations,
	"api.DefaultStateCounts":        api.DefaultStateCounts,
	"api.MaxStateCounts":            api.MaxStateCounts,
	"api.DefaultDeviations":         api.DefaultDeviations,
	"api.MaxDeviationIDs":           api.MaxDeviationIDs,
	"deviations.MemoryPerPart":      deviations.MemoryPerPart,
	"inflight.Small":                inflight.Small,
	"inflight.Medium":               inflight.Medium,
	"inflight.Share":                inflight.Share,
	"inflight.Patience":             inflight.Patience,
	"api.MaxOccurrences":            api.MaxOccurrences,
	"api.MaxModelEvents":            api.MaxModelEvents,
	"api.MaxWatchSpecs":             api.MaxWatchSpecs,
	"api.MaxCursorBytes":            api.MaxCursorBytes,
	"api.MinHeartbeat":              api.MinHeartbeat,
	"api.DefaultHeartbeat":          api.DefaultHeartbeat,
	"api.MaxHeartbeat":              api.MaxHeartbeat,
	"transport.MaxWatches":          transport.MaxWatches,
	"query.MaxBytes":                query.MaxBytes,
	"query.MaxNodes":                query.MaxNodes,
	"query.MaxNesting":              query.MaxNesting,
	"query.MaxLoops":                query.MaxLoops,
	"query.MaxPattern":              query.MaxPattern,
	"query.MaxCost":                 query.MaxCost,
	"query.MaxPageCost":             query.MaxPageCost,
	"query.MaxExamined":             query.MaxExamined,
	"transport.MaxRequestBytes":     transport.MaxRequestBytes,
	"protocol.MaxRequestElements":   protocol.MaxRequestElements,
	"protocol.MaxBatchElements":     protocol.MaxBatchElements,
	"transport.MaxResponseBytes":    transport.MaxResponseBytes,
	"transport.MaxConnections":      transport.MaxConnections,
	"transport.MaxConnectionCalls":  transport.MaxConnectionCalls,
	"transport.MaxCalls":            transport.MaxCalls,
	"transport.MaxStreamCalls":      transport.MaxStreamCalls,
	"transport.DefaultStreamWindow": transport.DefaultStreamWindow,
	"httpapi.DefaultMaxBody":        httpapi.DefaultMaxBody,
	"httpapi.DefaultMaxUpload":      httpapi.DefaultMaxUpload,
	"httpapi.MaxLine":               httpapi.MaxLine,
	"httpapi.MaxHeader":             httpapi.MaxHeader,
	"httpapi.DefaultMaxRequests":    httpapi.DefaultMaxRequests,
	"httpapi.DefaultBodyTimeout":    httpapi.DefaultBodyTimeout,
	"httpapi.DefaultWriteTimeout":   httpapi.DefaultWriteTimeout,
	"ring.MaxMembers":               ring.MaxMembers,
	"ring.MaxShards":                ring.MaxShards,
	"shard.MaxEntryBytes":           shard.MaxEntryBytes,
	"shard.MaxEntryCommands":        shard.MaxEntryCommands,
	"shard.DefaultQueueCommands":    shard.DefaultQueueCommands,
	"shard.DefaultSnapshotBytes":    shard.DefaultSnapshotBytes,
	"shard.DefaultTrailingBytes":    shard.DefaultTrailingBytes,
	"store.DefaultWriteDeadline":    store.DefaultWriteDeadline,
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
var documentedLimit = regexp.MustCompile(`(\d[\d,.]*)(?: (bytes|KiB|MiB|s|days))?<!--([\w.]+)-->`)

// limitOf returns the value of a number with a unit, in the type that limits has for it.
func limitOf(number, unit string) any {
	number = strings.ReplaceAll(number, ",", "")
	if seconds, ok := map[string]time.Duration{"s": 1, "days": 24 * 60 * 60}[unit]; ok {
		d, _ := time.ParseDuration(number + "s")
		return d * seconds
	}
	n, _ := strconv.Atoi(number)
	return n << map[string]int{"KiB": 10, "MiB": 20}[unit]
}

func TestDocumentedLimitsAreTheConstants(t *testing.T) {
	seen := map[string]bool{}
	tables, _, _ := strings.Cut(read(t, "docs/limits.md"), "\n## Select instances\n")
	for _, row := range rows(tables) {
		found := documentedLimit.FindAllStringSubmatch(row[1], -1)
		if len(found) == 0 && row[1] != "limit" {
			t.Errorf("docs/limits.md names no constant for %q: write <!--package.Name--> behind the number", row[0])
		}
		for _, m := range found {
			name := m[3]
			seen[name] = true
			if want, known := limits[name]; !known {
				t.Errorf("docs/limits.md names %s, which this test does not know", name)
			} else if limitOf(m[1], m[2]) != want {
				t.Errorf("docs/limits.md says %s %s of %s, which is %v", m[1], m[2], name, want)
			}
		}
	}
	for name := range limits {
		if !seen[name] {
			t.Errorf("docs/limits.md does not have %s", name)
		}
	}
}

// The table of timings has the presets as they are.
func TestDocumentedTimingsAreThePresets(t *testing.T) {
	presets := []shard.Timing{shard.LAN(), shard.WAN(), shard.Test()}
	fields := []string{"Refused", "Silent", "Heartbeat", "Election", "LeaderLease", "Commit", "Confirm"} // in the order of the rows
	table := rows(section(t, read(t, "docs/configuration.md"), "Timing"))[1:]
	if len(table) != len(fields) {
		t.Fatalf("docs/configuration.md has %d timings, and this test knows %v", len(table), fields)
	}
	for n, row := range table {
		for i, preset := range presets {
			want := time.Duration(reflect.ValueOf(preset).FieldByName(fields[n]).Int())
			if said, err := time.ParseDuration(strings.ReplaceAll(row[1+i], " ", "")); err != nil || said != want {
				t.Errorf("docs/configuration.md says %q of %q, but %s is %v", row[1+i], row[0], fields[n], want)
			}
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
// Each setting has a help text and one topic in the table. The defaults and the YAML keys that the page quotes are those of the command.
func TestEverySettingIsDocumented(t *testing.T) {
	page := read(t, "docs/configuration.md")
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
	topics := map[string]int{}
	for _, row := range rows(section(t, page, "Settings of a server"))[1:] {
		for _, m := range quotedFlag.FindAllStringSubmatch(row[1], -1) {
			if topics[m[1]]++; help[m[1]] == "" {
				t.Errorf("docs/configuration.md has --%s, which the command lacks", m[1])
			}
		}
	}
	for name, text := range help {
		if topics[name] != 1 {
			t.Errorf("the table of docs/configuration.md has --%s %d times: name it under one topic", name, topics[name])
		}
		if len(strings.Fields(text)) < 4 {
			t.Errorf("the help of --%s does not explain it: %q", name, text)
		}
	}
	defaults, keys := quotedDefault.FindAllStringSubmatch(page, -1), exampleKey.FindAllStringSubmatch(page, -1)
	if len(defaults) == 0 || len(keys) == 0 {
		t.Errorf("found %d defaults and %d YAML keys", len(defaults), len(keys))
	}
	for _, m := range defaults {
		if !strings.HasSuffix(help[m[1]], m[2]) {
			t.Errorf("docs/configuration.md says %s of --%s, whose help is %q", m[2], m[1], help[m[1]])
		}
	}
	for _, m := range keys {
		if help[strings.ReplaceAll(m[1], "_", "-")] == "" {
			t.Errorf("docs/configuration.md has the key %s, which is no setting", m[1])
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

// TestLinksLeadSomewhere follows the links of all pages, to the heading if they name one.
func TestLinksLeadSomewhere(t *testing.T) {
	links := 0
	for _, page := range pages(t) {
		for _, m := range link.FindAllStringSubmatch(read(t, page), -1) {
			if strings.Contains(m[1], "://") {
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

// TestNamedPagesExist checks the pages and headings to which errors, help, comments, the chart, the alerts and the scripts send people.
func TestNamedPagesExist(t *testing.T) {
	root := os.DirFS(filepath.Join("..", "..", ".."))
	// Other directories may have results of builds, so only their Go sources are read.
	others := regexp.MustCompile(`^(Makefile$|(\.ci|\.github|deploy|docs/examples|examples|proto)/)`)
	headings := 0
	err := fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (entry.Name() == ".git" || entry.Name() == "node_modules"):
			return fs.SkipDir
		case !entry.Type().IsRegular() || !strings.HasSuffix(name, ".go") && !others.MatchString(name):
			return nil
		}
		for line := range strings.Lines(read(t, name)) {
			if !strings.Contains(line, "docs/") {
				continue
			}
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
		return nil
	})
	if err != nil {
		t.Fatal(err)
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
