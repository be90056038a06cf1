package query

import (
	"fmt"
	"testing"
	"time"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/testkit/long"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// countingStore counts the keys that are looked up, and those that scans visit.
type countingStore struct {
	kv.Store
	lookups, scanned int
}

func (s *countingStore) Get(keys [][]byte, found func(int, []byte)) error {
	s.lookups += len(keys)
	return s.Store.Get(keys, found)
}

func (s *countingStore) Scan(from, to []byte, backward bool, visit func(key, value []byte) bool) error {
	return s.Store.Scan(from, to, backward, func(key, value []byte) bool {
		s.scanned++
		return visit(key, value)
	})
}

// storedOrders is the number of orders of newStoredShop.
const storedOrders = 6000

// newStoredShop returns a machine whose orders are all in its store. Each customer has six, half are paid by card, and six have a coupon.
func newStoredShop(t *testing.T) (*testShard, *countingStore) {
	store := &countingStore{Store: kv.NewMemory()}
	shard, err := fsm.OpenShard(store, 0)
	if err != nil {
		t.Fatal(err)
	}
	m := newMachineOn(t, shard, &typesv1.Specification{})
	for i := 0; i < storedOrders; {
		var cmds []*statev1.Command
		for range 20 {
			meta := map[string]string{"customer": fmt.Sprint("c", i%1000), "by": []string{"card", "bill"}[i%2]}
			if i%1000 == 500 {
				meta["coupon"] = "spring"
			}
			cmds = append(cmds, initialise(fmt.Sprintf("i%04d", i*1237%storedOrders), meta))
			i++
		}
		m.now = m.now.Add(time.Second)
		m.do(cmds...)
	}
	m.checkpoint()
	return m, store
}

// TestASortedSearchLooksUpFewRecords: on a disk, a look-up costs many times as much as a record of a scan. A search may scan the records
// and the index once each, however many pages it has, and its pages are those of a search that looks at each record.
func TestASortedSearchLooksUpFewRecords(t *testing.T) {
	long.InGate(t)
	m, store := newStoredShop(t)
	for _, tc := range []struct {
		where                     string
		size, budget, mostLookups int
	}{
		{`meta.customer == "c17"`, 100, 0, 150},
		{`meta.customer == "c17"`, 100, 1000, 150},
		{`meta.customer == "c17"`, 2, 0, 450},
		{`has(meta.coupon) && meta.coupon == "spring"`, 100, 1000, 150},
		{`meta.coupon == "spring"`, 100, 0, 300}, // each page reads some records for the words of its Problem
	} {
		for _, o := range []order{byUpdate, byCreation} {
			s := *selecting(t, tc.where)
			s.Budget = tc.budget
			want := m.transcript(withoutSieve(s), o, tc.size)
			store.lookups, store.scanned = 0, 0
			if got := m.transcript(s, o, tc.size); got != want {
				t.Errorf("%+v in the order %d: got\n%swant\n%s", tc, o, got, want)
			}
			if store.lookups > tc.mostLookups || store.scanned > 3*storedOrders {
				t.Errorf("%+v in the order %d: %d look-ups, and %d keys in scans", tc, o, store.lookups, store.scanned)
			}
		}
	}
}

func TestTheLatestOfManyMatchesNeedNoWalk(t *testing.T) {
	m, store := newStoredShop(t)
	for _, size := range []int{20, 500} {
		store.scanned = 0
		page, err := selecting(t, `meta.by == "card"`).Latest(m.Shard, m.now, false, fsm.Place{}, size, never)
		if err != nil || len(page.Matched) != size || store.scanned > 3*size+chunk {
			t.Errorf("%d of %d orders took %d keys in scans: %v", len(page.Matched), size, store.scanned, err)
		}
	}
}
