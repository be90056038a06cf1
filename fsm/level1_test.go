package fsm

import (
	"bytes"
	"crypto/sha256"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/machinetest"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// testdata/levelN.txt has the states that a build of feature level N reached: commit 2ceab11 for level 1, b5c8301
// for level 4. To add worlds to it, copy the files level*_test.go into a checkout of that commit, run the test of the
// level there with -release, and copy the file back.
var release = flag.Bool("release", false, "write the states that this build comes to by entries of its own feature level")

// TestEntriesOfLevel1 compares the machines with those of feature level 1. During an upgrade of a cluster,
// nodes of both builds apply the same entries, and after it a log may still begin with entries of level 1.
func TestEntriesOfLevel1(t *testing.T) {
	var got strings.Builder
	for seed := range uint64(12) {
		fmt.Fprintf(&got, "shard %d%s\n", seed, newOldShard(t, seed, 1, nil).run())
		fmt.Fprintf(&got, "catalog %d%s\n", seed, newOldCatalog(t, seed).run())
	}
	compareWithLevel(t, 1, &got)
}

// compareWithLevel compares the digests of worlds with those that a build of the level reached.
func compareWithLevel(t *testing.T, level int, got *strings.Builder) {
	file := fmt.Sprintf("testdata/level%d.txt", level)
	if *release {
		if FeatureLevel != level {
			t.Fatalf("this build has the feature level %d: only a build of level %d can write these states", FeatureLevel, level)
		}
		if err := os.WriteFile(file, []byte(got.String()), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	golden, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	want := strings.Split(string(golden), "\n")
	for i, line := range strings.Split(got.String(), "\n") {
		if i >= len(want) || line == want[i] {
			continue
		}
		fields, old := strings.Fields(line), strings.Fields(want[i])
		for n := 2; n < min(len(fields), len(old)); n++ {
			if fields[n] != old[n] {
				t.Errorf("%s %s: the states differ from those of the release somewhere in the entries %d to %d", fields[0], fields[1], (n-2)*digestEvery+1, (n-1)*digestEvery)
				break
			}
		}
	}
	if n := len(strings.Split(got.String(), "\n")); n != len(want) {
		t.Errorf("%d worlds, and %d are known from the release", n, len(want))
	}
}

const (
	oldEntries  = 200
	digestEvery = 20
)

// oldLog feeds a machine with entries of an earlier feature level. The commands that it draws must never change. So it
// uses nothing of other tests or of the product that could change them.
type oldLog struct {
	*testing.T
	m     machinetest.Machine
	fresh func() machinetest.Machine
	rand  *rand.PCG
	index uint64
	now   time.Time
	// sum is the digest of the states so far, and of the reasons of refused commands.
	sum [sha256.Size]byte
	// draw returns the commands of the next entry.
	draw func() []*statev1.Command
	// level is the feature level, 0 for the first. vary, if set, adds what the level has to each command and payload.
	level uint32
	vary  func(*oldLog, proto.Message)
}

func (l *oldLog) n(n int) int { return int(l.rand.Uint64() % uint64(n)) }

func (l *oldLog) of(words ...string) string { return words[l.n(len(words))] }

func (l *oldLog) entry(cmds ...*statev1.Command) {
	l.Helper()
	l.index++
	for _, cmd := range cmds {
		if l.vary != nil {
			l.vary(l, cmd)
		}
	}
	data, err := proto.Marshal(&statev1.Entry{FeatureLevel: max(l.level, 1), TimeUnixNano: l.now.UnixNano(), Commands: cmds})
	if err != nil {
		l.Fatal(err)
	}
	results, err := l.m.Apply(l.index, data)
	if err != nil {
		l.Fatalf("entry %d: %v", l.index, err)
	}
	digest := l.sum[:]
	if l.index%4 == 0 { // the hash of each would take longer than all the rest
		state := machinetest.Hash(l, l.m)
		digest = append(digest, state[:]...)
	}
	for _, res := range results {
		digest = fmt.Append(digest, ReasonOf(machinetest.AsErr(res)).Number(), " ")
	}
	l.sum = sha256.Sum256(digest)
}

// run applies entries, some of them to a copy that was restored, and returns digests of the states on the way.
func (l *oldLog) run() string {
	var digests strings.Builder
	for range oldEntries {
		l.now = l.now.Add([]time.Duration{0, time.Second, time.Minute, 20 * time.Minute, -time.Hour, 3 * time.Hour, 26 * time.Hour}[min(l.n(20), 6)])
		l.entry(l.draw()...)
		if l.n(10) == 0 {
			data := machinetest.Dump(l, l.m)
			l.m = l.fresh()
			if err := l.m.Restore(bytes.NewReader(data)); err != nil {
				l.Fatalf("entry %d: %v", l.index, err)
			}
		}
		if l.index%digestEvery == 0 {
			fmt.Fprintf(&digests, " %x", l.sum[:4])
		}
	}
	return digests.String()
}

// payload wraps a message in place, or as an upload of two chunks, which come first.
func (l *oldLog) payload(m proto.Message) (*statev1.Payload, []*statev1.Command) {
	if l.vary != nil {
		l.vary(l, m)
	}
	data, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	if err != nil {
		l.Fatal(err)
	}
	if len(data) < 2 || l.n(6) > 0 {
		return &statev1.Payload{Source: &statev1.Payload_Inline{Inline: data}}, nil
	}
	id := sha256.Sum256(data)
	half := len(data) / 2
	return &statev1.Payload{Source: &statev1.Payload_UploadId{UploadId: id[:]}}, []*statev1.Command{
		machinetest.ChunkCommand(&statev1.StageChunk{UploadId: id[:], Count: 2, Index: 1, Data: data[half:]}),
		machinetest.ChunkCommand(&statev1.StageChunk{UploadId: id[:], Count: 2, Data: data[:half]}),
	}
}

func (l *oldLog) requestID() string {
	switch l.n(5) {
	case 0:
		return ""
	case 1:
		return fmt.Sprint("plain-", l.n(40))
	}
	return machinetest.RequestID(l.now.Add(-time.Duration(l.n(3))*time.Hour), l.n(30))
}

// oldSpec is a specification with a choice, an internal step and an end.
func (l *oldLog) oldSpec(name string) *typesv1.Specification {
	def := &typesv1.Specification{Name: name, InitialState: "new", HistoryLimit: 6, Transitions: []*typesv1.Transition{
		{From: "new", Action: "pay", To: "paid"}, {From: "new", Action: "cancel", To: "cancelled"}, {From: "new", Action: "__internal__", To: "kept"},
		{From: "kept", Action: "pay", To: "paid"}, {From: "kept", Action: "hold", To: "paid"}, {From: "paid", Action: "ship", To: "shipped"},
	}}
	switch l.n(4) {
	case 0:
		def.ErrorPolicy = &typesv1.ErrorPolicy{DeviationNotEquivalent: typesv1.ErrorAction_ERROR_ACTION_ACCEPT}
	case 1:
		def.ErrorPolicy = &typesv1.ErrorPolicy{DeviationStillEquivalent: typesv1.ErrorAction_ERROR_ACTION_REJECT, TransitionTimeout: typesv1.ErrorAction_ERROR_ACTION_ACCEPT}
	}
	return def
}

// oldTable is the frontier table of oldSpec, as feature level 1 computed it.
func oldTable() *statev1.FrontierTable {
	return &statev1.FrontierTable{Actions: []string{"pay", "cancel", "hold", "ship"}, Places: []*statev1.FrontierPlace{
		{Actions: []uint32{0, 1, 2}, Targets: []uint32{3, 1, 2}}, {Actions: []uint32{4}, Targets: []uint32{2}}, {},
		{Actions: []uint32{1, 3}, Targets: []uint32{1, 1}},
	}}
}

func (l *oldLog) transition() *typesv1.Transition {
	if l.n(5) == 0 {
		return &typesv1.Transition{Action: "__initialisation__", To: l.of("new", "new", "paid")}
	}
	return &typesv1.Transition{From: l.of("new", "kept", "paid", "shipped"), Action: l.of("pay", "cancel", "ship", "hold", "__internal__"), To: l.of("paid", "kept", "shipped", "cancelled")}
}

func (l *oldLog) transitions(most int) (list []*typesv1.Transition) {
	for range l.n(most + 1) {
		list = append(list, l.transition())
	}
	return list
}
