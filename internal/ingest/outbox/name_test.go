package outbox

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"testing"

	"github.com/spexio/spex/internal/ingest/source"
)

// knownSources is what Spex has under each name. It is the sink and the memory of a namer.
type knownSources struct {
	source.Receiver
	source.Memory
	name   string
	tables map[string]identity
	// watch is HasRival.
	watch func(*knownSources) (bool, error)
}

func (k *knownSources) Rename(name string) { k.name = name }

func (k *knownSources) HasRival(context.Context) (bool, error) { return k.watch(k) }

func (k *knownSources) HasMemo(_ context.Context, name string) (bool, error) {
	return k.tables[name] != identity{}, nil
}

func (k *knownSources) Recall(context.Context) ([]source.Memo, error) {
	content, err := json.Marshal(memo{Table: k.tables[k.name], Holder: "another relay"})
	return []source.Memo{{Key: memoKey, Content: content}}, err
}

func TestANameGetsASuffixOnlyBesideAWorkingRelay(t *testing.T) {
	const plain, suffixed = "outbox.app", "outbox.app.west"
	table, other := identity{"new", "west"}, identity{"old", "east"}
	errDown := errors.New("no leader")
	works := func(*knownSources) (bool, error) { return true, nil }
	stopped := func(*knownSources) (bool, error) { return false, nil }
	unknown := func(*knownSources) (bool, error) { return false, errDown }
	ownCopyBegins := func(k *knownSources) (bool, error) {
		k.tables[plain] = table
		return true, nil
	}
	type tables = map[string]identity
	for name, tt := range map[string]struct {
		tables  tables
		stored  string
		watch   func(*knownSources) (bool, error)
		want    string
		wantErr error
	}{
		"the first database":                 {tables{}, "", works, plain, nil},
		"a standby":                          {tables{plain: table}, "", works, plain, nil},
		"a failover":                         {tables{plain: {"new", "east"}}, "", works, plain, nil},
		"a truncation":                       {tables{plain: {"old", "west"}}, "", works, plain, nil},
		"a replaced database":                {tables{plain: other}, "", stopped, plain, nil},
		"two copies for a replaced database": {tables{plain: other}, "", ownCopyBegins, plain, nil},
		"a second live database":             {tables{plain: other}, "", works, suffixed, nil},
		"a stored suffix":                    {tables{plain: other, "outbox.app.north": {"new", "north"}}, "outbox.app.north", stopped, "outbox.app.north", nil},
		"a truncation under a suffix":        {tables{plain: other, suffixed: {"emptied", "west"}}, "", stopped, suffixed, nil},
		"a suffix of another name":           {tables{}, "outbox.shop.west", works, plain, nil},
		"Spex cannot tell":                   {tables{plain: other}, "", unknown, plain, errDown},
	} {
		spex := &knownSources{tables: tt.tables, watch: tt.watch}
		n := namer{sink: spex, options: source.Options{Name: plain, Memory: spex, Log: slog.New(slog.DiscardHandler)}}
		err := n.choose(t.Context(), table, tt.stored)
		if spex.name != tt.want || !errors.Is(err, tt.wantErr) {
			t.Errorf("%s: got %q and %v, want %q and %v", name, spex.name, err, tt.want, tt.wantErr)
		}
	}
}
