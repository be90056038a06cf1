//go:build spexbroken

package shard

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/spexio/spex/internal/sys/failpoint"
	"github.com/spexio/spex/shard/store"
)

// lostTail is the greatest number of entries that loseTail deletes.
const lostTail = 8

// loseTail deletes the last commands of a shard's log, as if the disk had reported them
// as durable, but had held them only in its memory.
func loseTail(cfg Config) {
	if cfg.ID == store.CatalogGroup {
		return
	}
	first, err := cfg.Stores.Logs.FirstIndex()
	if err != nil {
		panic(err)
	}
	last, err := cfg.Stores.Logs.LastIndex()
	if err != nil {
		panic(err)
	}
	keep := last
	for ; keep > first && last-keep < lostTail; keep-- {
		var l raft.Log
		if err := cfg.Stores.Logs.GetLog(keep, &l); err != nil {
			panic(err)
		}
		if l.Type == raft.LogConfiguration {
			break
		}
	}
	if keep < last {
		cfg.Logger.Error("BROKEN ON PURPOSE: the last entries of the log are deleted", "from", keep+1, "to", last)
		if err := cfg.Stores.Logs.DeleteRange(keep+1, last); err != nil {
			panic(err)
		}
	}
}

// trusted is how long a node still answers reads without asking the voters after it was
// last seen to lead.
const trusted = 10 * time.Second

var lastSeenLeading sync.Map // for each *Group, the time.Time at which it was last seen to lead

// LedLately reports whether this node answers reads without a confirm round. With
// failpoint.ReadsUnconfirmed, the node does so while it leads, and for ten seconds after it
// was last seen to lead. Otherwise LedLately returns false.
func LedLately(g *Group) bool {
	if !failpoint.IsBroken(failpoint.ReadsUnconfirmed) {
		return false
	}
	if _, leads := g.Leading(); leads {
		lastSeenLeading.Store(g, time.Now())
		return true
	}
	at, ok := lastSeenLeading.Load(g)
	return ok && time.Since(at.(time.Time)) < trusted
}
