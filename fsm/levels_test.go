package fsm

import (
	"bytes"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/verdict/rules/compile"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// walletWith returns a specification whose rule is data.amount + 1 > 0, after a change of its program.
func walletWith(t *testing.T, change func(program []*typesv1.Instruction)) *typesv1.Specification {
	t.Helper()
	parsed, err := compile.Parse("wallet.yaml", []byte(`name: wallet
transitions: [[open, pay, open]]
data: {amount: number}
rules: [{name: positive, action: pay, require: data.amount + 1 > 0}]
`))
	if err != nil {
		t.Fatal(err)
	}
	s, err := compile.Specification(parsed.Proto())
	if err != nil {
		t.Fatal(err)
	}
	change(s.Rules[0].Program)
	return s
}

func TestARuleOfALaterReleaseHaltsTheReplica(t *testing.T) {
	key := SpecKey{Namespace: "default", Name: "wallet", Version: 1}
	payload := func(m proto.Message) *statev1.Payload { // NewPayload would refuse it
		data, err := proto.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		return &statev1.Payload{Source: &statev1.Payload_Inline{Inline: data}}
	}
	restore := func(r *statev1.Record) *statev1.Command {
		return &statev1.Command{Kind: &statev1.Command_RestoreRecords{RestoreRecords: &statev1.RestoreRecords{
			Payload: payload(&statev1.RestoredRecords{Records: []*statev1.Record{r}}),
		}}}
	}
	ways := map[string]func(*typesv1.Specification) error{
		"installed in a shard": func(s *typesv1.Specification) error {
			_, err := NewShard().Apply(1, encode(t, base, installCommand(key, payload(content(s)), typesv1.ModelMode_MODEL_MODE_LEARNING, 1)))
			return err
		},
		"introduced in the catalog": func(s *typesv1.Specification) error {
			_, err := NewCatalog().Apply(1, encode(t, base, &statev1.Command{Kind: &statev1.Command_IntroduceSpecification{
				IntroduceSpecification: &statev1.IntroduceSpecification{Payload: payload(&statev1.Introduction{Specification: s})},
			}}))
			return err
		},
		"restored into a shard": func(s *typesv1.Specification) error {
			_, err := NewShard().Apply(1, encode(t, base, restore(&statev1.Record{Kind: &statev1.Record_Spec{Spec: &statev1.SpecRecord{Specification: s}}})))
			return err
		},
		"restored into the catalog": func(s *typesv1.Specification) error {
			record := &statev1.Record{Kind: &statev1.Record_SpecVersion{SpecVersion: &statev1.SpecVersionRecord{Specification: s}}}
			_, err := NewCatalog().Apply(1, encode(t, base, restore(record)))
			return err
		},
		"in the copy of a shard": func(s *typesv1.Specification) error {
			later := NewShard()
			later.judge.Specs[key] = NewSpecVersionState(key)
			later.judge.Specs[key].Define(s)
			return NewShard().Restore(copyOf(t, later.Snapshot()))
		},
		"in the snapshot of the catalog": func(s *typesv1.Specification) error {
			later := NewCatalog()
			later.specs.Set(&specVersion{key: key, definition: s})
			later.models.Set(newVersionModel(key))
			return NewCatalog().Restore(copyOf(t, later.Snapshot()))
		},
	}
	additions := map[string]func([]*typesv1.Instruction){
		`operator or name "%"`:     func(p []*typesv1.Instruction) { p[2].Op = "%" },
		`operator or name "first"`: func(p []*typesv1.Instruction) { p[0].Op = "first" },
		"form of expression":       func(p []*typesv1.Instruction) { p[1].Literals = []string{"1/3"} },
	}
	for way, take := range ways {
		t.Run(way, func(t *testing.T) {
			if err := take(walletWith(t, func([]*typesv1.Instruction) {})); err != nil {
				t.Fatalf("a rule of this build: %v", err)
			}
			for want, add := range additions {
				if err := take(walletWith(t, add)); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "upgrade the node") {
					t.Errorf("got %v, want an error that names the %s and asks for an upgrade", err, want)
				}
			}
		})
	}
}

func copyOf(t *testing.T, view Snapshot) *bytes.Buffer {
	t.Helper()
	defer view.Release()
	var b bytes.Buffer
	if _, err := view.WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	return &b
}
