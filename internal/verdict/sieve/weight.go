package sieve

// MaxBytes bounds what a search holds on one shard, for each of these: the records of a read, its unpacked instances, and the
// instances of a page. The last instance may exceed it.
const MaxBytes = 2 << 20

// Weight is the memory that an instance found by a search holds, in bytes. A shard's view of an instance embeds it, which adds nothing to
// the view's exported API.
type Weight int

func (w Weight) bytes() int { return int(w) }

// BytesOf returns the bytes of memory that a view of an instance holds, from the Weight that the view embeds.
func BytesOf(view interface{ bytes() int }) int { return view.bytes() }
