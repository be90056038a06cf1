package fsm

import (
	"time"

	"github.com/spexio/spex/internal/verdict/sieve"
)

// Waiting returns the instances of a namespace whose first held step arrived before the given time, in the order of their
// ids. after and through are as for Uninitialised. It looks at up to limit identifiers, and at fewer if they are large. If there
// are more, cut is the last of them.
func (s *Shard) Waiting(namespace, after, through string, before time.Time, limit int) (list []Candidate, cut string) {
	keys, more := s.waitingKeys(namespace, after, through, before, limit)
	bytes := 0
	for i, key := range keys { // each may be a read of the store, so Apply gets its turns between them
		if bytes >= sieve.MaxBytes {
			return list, keys[i-1].ID
		}
		had := len(list)
		list = s.appendCandidate(list, key, allSteps)
		if len(list) > had {
			bytes += sieve.BytesOf(list[had])
		}
	}
	if more {
		cut = keys[len(keys)-1].ID
	}
	return list, cut
}

func (s *Shard) waitingKeys(namespace, after, through string, before time.Time, limit int) (keys []Key, more bool) {
	s.machine.mu.RLock()
	defer s.machine.mu.RUnlock()
	s.held.Ascend(&heldSteps{key: Key{Namespace: namespace, ID: after}}, func(h *heldSteps) bool {
		if h.key.Namespace != namespace || through != "" && h.key.ID > through {
			return false
		}
		if h.key.ID != after && time.Unix(0, h.steps[0].at).Before(before) {
			if more = len(keys) >= max(limit, 1); !more {
				keys = append(keys, h.key)
			}
		}
		return !more
	})
	return keys, more
}
