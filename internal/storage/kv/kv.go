// Package kv is the interface between the state machine of a shard and the place that holds its instances: an ordered map
// of bytes that can fail. It also has the implementation in memory.
package kv

// Head is the first of all keys. It is meant for a large value that nearly every batch replaces: a store on disk keeps
// no earlier values of it.
const Head = "\x00"

// Pair is a key with its value. In a Batch, a nil value deletes the key.
type Pair struct {
	Key, Value []byte
	// Rest follows a Value that is not nil. It saves the caller a copy of a long value.
	Rest string
	// Removed says that earlier values of the key belong to something that was removed since. An erasure then clears
	// them from the files, as it does for a deleted key. It does not look for other overwritten values.
	Removed bool
}

// Batch is one atomic change of a store.
type Batch struct {
	// Clear deletes all keys before the pairs are written.
	Clear bool
	// Pairs are in the order of their keys, each key once. The store may keep them.
	Pairs []Pair
}

// Reader reads keys. An error never means that a key is absent. The arguments of the callbacks are valid only during the call.
type Reader interface {
	// Get calls found for each of the keys that exists, with its place in keys. The keys are in order. It may call found
	// concurrently.
	Get(keys [][]byte, found func(i int, value []byte)) error
	// Scan visits the keys from from up to, but without, to, until visit returns false. With backward it begins at the end.
	Scan(from, to []byte, backward bool, visit func(key, value []byte) bool) error
}

// View is the content of a store at one moment. It stays readable until it is closed, also after its store was closed.
type View interface {
	Reader
	Close() error
}

// Reclaimer is a Store in whose files removed values stay until it is told to clear them.
type Reclaimer interface {
	// NoteRemoved says that a coming batch removes about so many bytes. It does not wait.
	NoteRemoved(bytes int)
}

// Store is an ordered map. It is safe for concurrent use, with one writer at a time. No key is empty or begins with 0xff, and
// keys with different first bytes are of different kinds.
type Store interface {
	Reader
	// Write applies a batch, whole or not at all. It is durable when Write returns. After an error, the store may have it or not.
	Write(Batch) error
	// Pin returns a view of the present content.
	Pin() (View, error)
	// Replace calls fill with an empty store. If fill succeeds, that store durably takes the place of this one, and is returned.
	// Either way this one stays readable until it is closed.
	Replace(fill func(Store) error) (Store, error)
	// Close waits for running calls; later ones fail. A store that was replaced also frees its space.
	Close() error
}
