//go:build e2e && linux

package e2e

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// outboxPatience ends a wait that would hang.
const outboxPatience = 90 * time.Second

// outboxSpec returns a specification of orders that must be shipped within some time of their payment.
func outboxSpec(name, within string) []byte {
	return fmt.Appendf(nil, `
name: %s
model: specification
transitions: [[unpaid, pay, paid], [paid, ship, shipped]]
data: {amount: number}
rules:
  - {name: positive, action: pay, require: data.amount > 0}
  - {name: shipped, action: pay, expect: [ship], within: %s}
`, name, within)
}

// TestOutbox plays the same scenarios on each set-up. The scenarios of a set-up share its server.
func TestOutbox(t *testing.T) {
	t.Parallel()
	scenarios := []struct {
		name string
		play func(*outboxScene)
		// short names the set-ups that run with -short.
		short string
	}{
		{"drill", (*outboxScene).correctDrill, "pgbouncer mariadb"},
		{"drill-with-bug", (*outboxScene).drillWithBug, "postgres"},
		{"rollback", (*outboxScene).rollback, "postgres"},
		{"late-commit", (*outboxScene).lateCommit, "pgbouncer mariadb"},
		{"late-commit-in-time", (*outboxScene).lateCommitInTime, "postgres"},
		{"time-zones", (*outboxScene).timeZones, "postgres mariadb"},
		{"own-names", (*outboxScene).ownNames, "mariadb"},
		{"truncation", (*outboxScene).truncation, "postgres mariadb"},
		{"truncation-of-waiting-rows", (*outboxScene).truncationOfWaitingRows, ""},
		{"database-restore", (*outboxScene).databaseRestore, "postgres mariadb"},
		{"restore-undoes-steps", (*outboxScene).restoreUndoesSteps, "pgbouncer"},
		{"lost-commits", (*outboxScene).lostCommits, "mariadb"},
		{"rows-wait", (*outboxScene).rowsWait, "postgres"},
		{"watermark-behind-backlog", (*outboxScene).watermarkBehindBacklog, "pgbouncer"},
		{"nobody-begins", (*outboxScene).nobodyBegins, "mariadb"},
		{"earliest-row-adopts", (*outboxScene).earliestRowAdopts, ""},
		{"busy-instance", (*outboxScene).busyInstance, ""},
		{"same-name", (*outboxScene).sameName, "pgbouncer"},
		{"same-name-other-specs", (*outboxScene).sameNameOtherSpecs, ""},
		{"replaced-database", (*outboxScene).replacedDatabase, "postgres"},
		{"name-taken-over", (*outboxScene).nameTakenOver, ""},
		{"copied-database", (*outboxScene).copiedDatabase, ""},
		{"other-namespace", (*outboxScene).otherNamespace, "mariadb"},
		{"malformed-rows", (*outboxScene).malformedRows, "pgbouncer mariadb"},
		{"refused-steps", (*outboxScene).refusedSteps, "postgres"},
		{"unknown-specification", (*outboxScene).unknownSpecification, "mariadb"},
		{"oversized-field", (*outboxScene).oversizedField, "postgres"},
		{"kill-before-delete", (*outboxScene).killBeforeDelete, ""},
		{"spex-down", (*outboxScene).spexDown, "mariadb"},
		{"stopped-relay", (*outboxScene).stoppedRelay, ""},
		{"standby", (*outboxScene).standby, "pgbouncer"},
		{"cut-off-relay", (*outboxScene).cutOffRelay, ""},
		{"locked-outbox", (*outboxScene).lockedOutbox, ""},
		{"stalled-relay", (*outboxScene).stalledRelay, ""},
		{"idle-relay", (*outboxScene).idleRelay, ""},
		{"relay-of-waiting-rows", (*outboxScene).relayOfWaitingRows, ""},
		{"rollout-waits", (*outboxScene).rolloutWaits, ""},
		{"spex-restore", (*outboxScene).spexRestore, ""},
		{"drill-waits", (*outboxScene).drillWaits, ""},
		{"gate-waits", (*outboxScene).gateWaits, ""},
		{"dev", (*outboxScene).dev, "postgres"},
		{"dev-with-two-databases", (*outboxScene).devWithTwoDatabases, "postgres"},
		{"dev-with-two-tables", (*outboxScene).devWithTwoTables, ""},
		{"dev-with-late-second-database", (*outboxScene).devWithLateSecondDatabase, ""},
		{"dev-with-unread-second-outbox", (*outboxScene).devWithUnreadSecondOutbox, ""},
		{"dev-after-long-transaction", (*outboxScene).devAfterLongTransaction, ""},
		{"dev-with-rows-left", (*outboxScene).devWithRowsLeft, ""},
		{"dev-with-new-database", (*outboxScene).devWithNewDatabase, ""},
		{"dev-with-emptied-outbox", (*outboxScene).devWithEmptiedOutbox, ""},
		{"first-day", (*outboxScene).firstDay, "postgres mariadb"},
		{"rails", (*outboxScene).rails, ""},
		{"php", (*outboxScene).php, ""},
		{"java", (*outboxScene).java, ""},
		{"framework-urls", (*outboxScene).frameworkURLs, "postgres"},
		{"insert-right-alone", (*outboxScene).insertRightAlone, "postgres"},
		{"ended-connections", (*outboxScene).endedConnections, ""},
		{"sql-ascii", (*outboxScene).sqlASCII, "pgbouncer"},
		{"sequence-cache", (*outboxScene).sequenceCache, ""},
	}
	for _, setUp := range outboxSetUps {
		t.Run(setUp, func(t *testing.T) {
			t.Parallel()
			if setUp == "mysql" {
				skipIfShort(t)
			}
			server := startOutboxServer(t, setUp)
			t.Run("database-crash", func(t *testing.T) { // not in parallel with the other users of the server
				skipIfShort(t)
				newOutboxScene(t, server).databaseCrash()
			})
			for _, scenario := range scenarios {
				if strings.Contains(notOnSetUps[scenario.name], setUp) {
					continue
				}
				t.Run(scenario.name, func(t *testing.T) {
					if !strings.Contains(scenario.short, setUp) {
						skipIfShort(t)
					}
					t.Parallel()
					scenario.play(newOutboxScene(t, server))
				})
			}
		})
	}
}

// An outboxScene is a database with an outbox, and a Spex node with the specification "order".
type outboxScene struct {
	*testing.T
	*outboxDatabase
	spex   *servers
	client *client.Client
	relays int
	// program runs the nodes and relays that start from now on. Empty means this build.
	program string
}

func newOutboxScene(t *testing.T, server *outboxServer) *outboxScene {
	s := &outboxScene{T: t, outboxDatabase: server.newDatabase(t)}
	s.startSpex()
	s.apply("order", "1h")
	return s
}

// startSpex starts an empty node, which all later commands and relays use.
func (s *outboxScene) startSpex() {
	s.spex = newServers(s.T, 1, "--shards", "2")
	s.spex.startRelease(s.program)
	s.spex.env = []string{
		"DATABASE_URL=" + s.relayURL, "SPEX_ADDR=" + s.spex.nodes[0].client, "TZ=Pacific/Auckland",
		"SPEX_DRILL_TOKEN=a token of thirty-two characters",
	}
	s.client = s.spex.dial()
}

func (s *outboxScene) apply(name, within string) {
	_, err := s.client.ApplyYAML(s.Context(), name+".yaml", outboxSpec(name, within))
	s.must(err)
}

// An outboxRelay is a process of `spex ingest --outbox`.
type outboxRelay struct {
	*node
	url string
}

func (s *outboxScene) startRelay() outboxRelay { return s.startRelayOf("spex_outbox") }

func (s *outboxScene) startRelayOf(table string, flags ...string) outboxRelay {
	return s.startIngest(s.spex.env, append([]string{"--outbox", table}, flags...)...)
}

// startIngest starts `spex ingest` for any source.
func (s *outboxScene) startIngest(env []string, args ...string) outboxRelay {
	s.relays++
	listen := freePorts(s.T, 1)[0]
	args = append([]string{"ingest", "--metrics-listen", listen}, args...)
	process := &node{name: fmt.Sprint("relay-", s.relays), binary: s.program, env: env, args: args}
	s.spex.start(process)
	s.Cleanup(process.Kill)
	return outboxRelay{process, "http://" + listen}
}

// metric returns the sum of spex_ingest_NAME over its labels, or -1 if the relay has no such metric.
func (r outboxRelay) metric(name string) int {
	_, page := fetchPage(r.url + "/metrics")
	lines := regexp.MustCompile(`(?m)^spex_ingest_`+name+`\{.*\} (\d+)$`).FindAllStringSubmatch(page, -1)
	if len(lines) == 0 {
		return -1
	}
	sum := 0
	for _, line := range lines {
		value, _ := strconv.Atoi(line[1]) // the pattern has only digits
		sum += value
	}
	return sum
}

func (s *outboxScene) await(what string, holds func() bool) {
	s.Helper()
	waitUntil(s.T, what, outboxPatience, holds)
}

func (s *outboxScene) awaitMetric(relay outboxRelay, name string, want int) {
	s.Helper()
	s.await(fmt.Sprintf("%s of %s to be %d", name, relay.name, want), func() bool { return relay.metric(name) == want })
}

func (r outboxRelay) readyz() int {
	status, _ := fetchPage(r.url + "/readyz")
	return status
}

func (s *outboxScene) awaitReadyz(relay outboxRelay, want int) {
	s.Helper()
	s.await(fmt.Sprintf("/readyz of %s to be %d", relay.name, want), func() bool { return relay.readyz() == want })
}

// deliver inserts rows, and waits until no row waits.
func (s *outboxScene) deliver(rows ...string) {
	s.Helper()
	s.insert(rows...)
	s.await("the outbox to be empty", s.empty)
}

// orderRows returns all rows of correct orders.
func orderRows(ids ...string) []string {
	var rows []string
	for _, id := range ids {
		rows = append(rows, beginRow("order", id), payRow(id), shipRow(id))
	}
	return rows
}

// instance returns nil if Spex does not know the id.
func (s *outboxScene) instance(id string) *spexv1.Instance {
	s.Helper()
	for in, err := range s.client.List(s.Context(), client.ListFilter{}) {
		s.must(err)
		if in.GetId() == id {
			return in
		}
	}
	return nil
}

// steps returns the steps after the beginning, in the order in which Spex judges them.
func (s *outboxScene) steps(id string) []*spexv1.Step {
	s.Helper()
	var steps []*spexv1.Step
	for step, err := range s.client.History(s.Context(), id) {
		s.must(err)
		steps = append(steps, step)
	}
	slices.SortStableFunc(steps, func(a, b *spexv1.Step) int { return cmp.Compare(a.GetPlace(), b.GetPlace()) })
	return steps[1:]
}

// story returns the actions of an instance, with "!" after each that deviates.
func (s *outboxScene) story(id string) string {
	s.Helper()
	var words []string
	for _, step := range s.steps(id) {
		word := step.GetAction()
		if c := step.GetConformance(); c != client.ConformanceOK && c != client.ConformanceUnchecked {
			word += "!"
		}
		words = append(words, word)
	}
	return strings.Join(words, " ")
}

// wantShipped checks that each order was paid once and shipped once, and that nobody is accused.
func (s *outboxScene) wantShipped(ids ...string) {
	s.Helper()
	for _, id := range ids {
		if got := s.story(id); got != "pay ship" {
			s.Errorf("%s has the steps %q, want pay and ship", id, got)
		}
	}
	s.wantAccusations(0)
}

func (s *outboxScene) findings() *spexv1.ListDeviationsResponse {
	s.Helper()
	found, err := s.client.FindDeviations(s.Context(), &spexv1.ListDeviationsRequest{OnlyList: true})
	s.must(err)
	return found
}

func (s *outboxScene) accusations() int {
	n := 0
	for _, deviation := range s.findings().GetList() {
		if deviation.GetFails() {
			n += int(deviation.GetCount())
		}
	}
	return n
}

func (s *outboxScene) wantAccusations(want int) {
	s.Helper()
	if got := s.accusations(); got != want {
		s.Errorf("%d accusations, want %d:\n%s", got, want, s.spex.spex("deviations"))
	}
}

// awaitUnchecked waits until the lines under NOT CHECKED, each as "KIND COUNT: TEXT", match a pattern.
// Fixed lines count too: Spex marks the line of a rule as fixed when its instances have finished.
func (s *outboxScene) awaitUnchecked(pattern string) {
	s.Helper()
	want := regexp.MustCompile(pattern)
	var lines string
	defer func() {
		if !want.MatchString(lines) {
			s.Logf("NOT CHECKED:\n%s", lines)
		}
	}()
	s.await("the lines under NOT CHECKED to match "+pattern, func() bool {
		lines = ""
		found := s.findings()
		for _, spot := range slices.Concat(found.GetBlindSpots(), found.GetMarkedBlindSpots()) {
			lines += fmt.Sprintf("%s %d: %s\n", spot.GetKind(), spot.GetCount(), spot.GetText())
		}
		return want.MatchString(lines)
	})
}

func (s *outboxScene) awaitAllChecked() {
	s.Helper()
	s.awaitUnchecked("^$")
}
