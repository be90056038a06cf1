package inproc

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/client/local"
	"github.com/spexio/spex/internal/testkit/long"
)

// behaviours lists the behaviours of the Elixir library lts_spex that programs rely on (U), those
// that Spex has in place of weaknesses of the library (B), and new ones that both managers share
// (N). Each names the tests and the cases of TestCompatibility that show it. Comments refer to
// behaviours by their ids.
var behaviours = []struct {
	id, what string
	shownBy  []string
}{
	{"U1", "implementations have their own states and share the specification's actions", []string{
		"names are checked", "the model's verdicts",
	}},
	{"U2", "timeouts and prunable states are settings of the specification", []string{
		"TestParseReadsEveryField", "TestDurations", "a timeout of 100 ms passes after 101 ms, not after 100 ms",
		"prunable states are states of the implementation, and the model tells which are terminal",
	}},
	{"U3", "the first transition's source is the initial state; a state without outgoing transitions is terminal", []string{
		"instances begin in the source of the first transition", "specification without transitions has no initial state",
		"TestStatesAndTerminal",
	}},
	{"U4", "settings come from options, or from flags and the environment", []string{"TestSettings"}},
	{"U5", "one interface for a manager in process and for a cluster", []string{"TestCompatibility"}},
	{"U6", "every call of the library has its counterpart", []string{
		"TestCompatibility", "asynchronous steps keep the order of their instance", "a context that has ended stops every call",
	}},
	{"U7", "the handler decides what a call returns; asynchronous calls report to OnError", []string{
		"the handler runs in the caller's process and decides what the call returns", "OnError receives asynchronous calls that fail",
	}},
	{"U8", "the default policy rejects only steps that make the model not equivalent", []string{
		"a sealed model stores deviations, whatever the verdict", "the policy decides which steps are rejected",
	}},
	{"U9", "errors have the library's reasons", []string{
		"unknown identifiers and specifications are refused", "a watch reports timeouts, prunes, models and deviations", "TestErrorTypes",
	}},
	{"U10", "tests save models, and instances can be mocked", []string{
		"TestRun", "a mocked instance is in the given state, and does not change the model",
	}},
	{"U11", "models are checked without a server", []string{"TestChecks"}},
	{"U11a", "repeated and pointless calls have defined answers", []string{
		"init twice is refused", "an init in a state that is not initial in the model deviates and is stored",
		"deleting an unknown instance succeeds",
		"a mocked instance is in the given state, and does not change the model", "specifications may have internal steps", "names are checked",
	}},
	{"U11b", "metadata, both orders of a history, and the time of the log", []string{
		"metadata is stored, and instances are listed", "a history is read from both ends, page by page",
		"a step has the time of its event and the time of the log",
	}},
	{"U12", "an init is refused, or stored and then judged", []string{
		"init twice is refused", "an init that is refused leaves nothing behind",
	}},
	{"U13", "a step is stored before it is judged", []string{"a sealed model stores deviations, whatever the verdict"}},
	{"U14", "learning adds to the model; a deviation moves the instance and not the model", []string{
		"a learning model adds the steps that happen", "a sealed model stores deviations, whatever the verdict",
	}},
	{"U15", "branching bisimilarity, blind to divergence, with exactly one initialisation", []string{
		"the model's verdicts", "TestBruteRules", "TestOraclesAgree",
	}},
	{"U16", "a timeout or prune needs strictly more time than configured", []string{
		"a timeout of 100 ms passes after 101 ms, not after 100 ms", "a mocked instance neither times out nor is pruned before its first step",
		"a prune timeout of 6 hours removes an instance after 24 hours, not after 6",
	}},
	{"U17", "deadlines that passed before a start take effect", []string{
		"a deadline that passes while the process is down takes effect once, after the restart", "TestTimersOfALaterLeader",
	}},
	{"U18", "the library's .spex files are read, and written sorted", []string{
		"an exported model judges steps where it is imported", "TestFixtures", "TestDecodeForms", "TestEditedFilesSayTheSame",
		"TestGoldenFilesAreCanonical",
	}},
	{"B1", "a violation behind a harmless deviation is found", []string{
		"a violation behind a harmless deviation is reported", "TestB1HiddenViolation", "TestViolationsBehindDeviations",
	}},
	{"B2", "deviations that are harmful only together are found", []string{
		"deviations that are harmful only together are reported", "TestB2JointDeviations", "TestJointDeviations",
	}},
	{"B3", "a step is not blamed for a model that was not equivalent before", []string{
		"a judgement says whether the model was equivalent before the step", "TestB3Baseline",
	}},
	{"B4", "an initial state without steps always gives the same verdict", []string{
		"a model whose initial state has no steps always gives the same verdict", "TestJudge", "TestOraclesAgree",
	}},
	{"B5", "an action called i is visible", []string{"an action called i is not internal"}},
	{"B6", "terminal is judged on the model", []string{
		"prunable states are states of the implementation, and the model tells which are terminal", "TestScanSaysWhatIsTerminal",
	}},
	{"B7", "finished instances do not time out", []string{"finished instances time out only if the specification says so"}},
	{"B8", "the whole identifier tells instances apart", []string{"all bytes of an identifier count"}},
	{"B9", "a step costs the same after 10,000 steps", []string{
		"BenchmarkLongLived", "a history keeps only the newest steps", "a history is read from both ends, page by page",
	}},
	{"B10", "learned steps survive a crash", []string{
		"acknowledged learned steps survive a restart", "TestDirectory", "TestWritersSurviveKills",
	}},
	{"B11", "a refused init leaves nothing behind; handlers run in the caller's process", []string{
		"an init that is refused leaves nothing behind", "the handler runs in the caller's process and decides what the call returns",
	}},
	{"B12", "a slow check blocks no instance", []string{"TestSlowVerdicts", "TestConcurrent"}},
	{"B13", "arguments are checked", []string{"names are checked"}},
	{"B14", "deadlines survive restarts and take effect once", []string{
		"a deadline that passes while the process is down takes effect once, after the restart", "a timeout is reported once for each step",
		"TestDeadlinesAcrossLeaders",
	}},
	{"B15", "prunes and deletions are reported", []string{
		"a watch reports timeouts, prunes, models and deviations", "a client that reads one report per watch gets all reports",
		"late retries after a delete, a prune and another init are not applied again", "TestReports", "TestWatchResumesAfterReopening",
	}},
	{"B16", "lists of nothing are empty; the result names shards that do not answer", []string{
		"lists of nothing are empty", "TestNoQuorum",
	}},
	{"B17", "one model for all shards", []string{"all instances of a specification share one model", "TestSealWhileWriting"}},
	{"B18", "edited .spex files are read; files are replaced whole", []string{
		"TestDecodeForms", "TestEncodeRefusesWhatItCannotCarry", "TestRunReplacesOrMerges",
	}},
	{"B19", "exported models check where they are imported", []string{
		"an exported model judges steps where it is imported", "TestExportedModelsCheck",
	}},
	{"B20", "tests learn without extra options", []string{"TestRun", "TestFlags"}},
	{"B21", "a check without models fails", []string{"TestChecks"}},
	{"B22", "judgements have reasons and explanations", []string{
		"a judgement says whether the model was equivalent before the step",
	}},
	{"B23", "handlers work for callers of any node", []string{"the handler runs in the caller's process and decides what the call returns"}},
	{"N1", "deviations are accepted or rejected, by a person and with a reason", []string{
		"deviations are accepted and rejected", "an acceptance ends at its expiry", "reviews survive a restart",
	}},
	{"N2", "models are imported", []string{"an import adds to the model or replaces it"}},
	{"N3", "specifications change, and instances stay with their version", []string{
		"a new version adopts what still holds, and continues to check", "instances stay with the version that they began with",
		"a retired version refuses new instances and answers retries",
	}},
	{"N4", "instances are selected by an expression", []string{
		"lists and deletions by expression", "a finished instance is not stuck",
	}},
	{"N5", "a repeated request is applied once", []string{
		"a request is applied once", "late retries after a delete, a prune and another init are not applied again",
	}},
	{"N6", "retention is a setting", []string{"TestSettingsOfARunningCluster", "TestOldVersionsRetire", "TestReportRetention"}},
	{"N7", "a specification can be the model from the first step on", []string{
		"a specification is the model of its instances from the first step on",
		"an allowed step is not rejected, even if the model has not seen it",
	}},
	{"N8", "forbidden steps are reported while a model learns", []string{
		"a learning model reports steps that the specification forbids", "a seal leaves out the steps that the specification forbids",
		"a person can answer for forbidden steps and keep them",
	}},
}

// TestBehavioursAreShown: every id has a row, and every test and case that a row names exists.
func TestBehavioursAreShown(t *testing.T) {
	long.InGate(t)
	tests := map[string]bool{}
	declared := regexp.MustCompile(`(?m)^func ((?:Test|Benchmark)\w+)\(`)
	err := filepath.WalkDir(filepath.Join("..", ".."), func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, "_test.go") {
			return err
		}
		source, err := os.ReadFile(path)
		for _, m := range declared.FindAllSubmatch(source, -1) {
			tests[string(m[1])] = true
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range compatibility {
		tests[c.name] = true
	}
	rows := map[string]bool{}
	for _, b := range behaviours {
		rows[b.id] = true
		for _, name := range b.shownBy {
			if !tests[name] {
				t.Errorf("%s, %s: there is no %q", b.id, b.what, name)
			}
		}
		if len(b.shownBy) == 0 {
			t.Errorf("%s, %s: no test", b.id, b.what)
		}
	}
	for kind, last := range map[string]int{"U": 18, "B": 23} {
		for i := 1; i <= last; i++ {
			if id := fmt.Sprint(kind, i); !rows[id] {
				t.Errorf("%s has no row", id)
			}
		}
	}
}

// TestExportedModelsCheck: ExportModels writes a complete file into a new directory, and leaves no temporary file behind.
func TestExportedModelsCheck(t *testing.T) { inBubble(t, testExportedModelsCheck) }

func testExportedModelsCheck(t *testing.T) {
	c := Start(t, Options{Nodes: 1, Shards: 2, Replicas: 1})
	inMemory, err := local.Open(testContext(t), local.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer inMemory.Close()
	for name, m := range map[string]client.Manager{"cluster": c.Client(), "memory": inMemory} {
		runPart(t, name, func(t testing.TB) {
			b := &bench{TB: t, fixture: &fixture{m: m}}
			b.define("One", oneEdge, nil)
			b.init("One", "o", "ok")
			b.step("o", "a", "s1", "ok")
			b.awaitLearned("One", 2)
			dir := filepath.Join(t.TempDir(), "new")
			files, err := m.ExportModels(testContext(t), dir)
			if err != nil || len(files) != 1 {
				t.Fatalf("exported %v, %v", files, err)
			}
			got, err := os.ReadFile(filepath.Join(dir, "One.spex"))
			if want := "Specification: One\nLearning mode: false\n\nnil --[__initialisation__]-> s0\ns0 --[a]-> s1\n"; err != nil || string(got) != want {
				t.Errorf("got %q, %v", got, err)
			}
			if left, err := filepath.Glob(filepath.Join(dir, ".*")); err != nil || len(left) != 0 {
				t.Errorf("files left behind: %v, %v", left, err)
			}
			if _, err := m.ExportModels(testContext(t), filepath.Join(dir, "One.spex")); err == nil || errors.Is(err, client.ErrInternal) {
				t.Errorf("export to a path that is a file: %v", err)
			}
		})
	}
}
