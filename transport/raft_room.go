package transport

import (
	"sync/atomic"

	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	// smallAppend is how many bytes of entries a node takes without a look at its disk.
	smallAppend = 256 << 10
	// appendCopies is how often an entry is on the disk for a moment: in the write-ahead log, in a table, and in the state.
	appendCopies = 3
)

// logRoom keeps the backlog of a follower from filling its disk. One message can bring 64 MiB for each shard, sooner than the node
// can stop its shards, and a write of a log that fails ends the process.
//
// It refuses before Raft sees the message. Raft cuts conflicting entries first, and has a wrong end of its log if the append fails then.
type logRoom struct {
	// taken is the room for the messages that are being stored.
	taken atomic.Int64
}

// take reserves room for the entries of a message, if spare bytes suffice. The caller calls release when they are stored.
func (r *logRoom) take(req *peerv1.AppendEntriesRequest, spare func() uint64) (release func(), err error) {
	var size int64
	for _, e := range req.GetEntries() {
		size += int64(len(e.GetData()))
	}
	if size <= smallAppend || spare == nil || req.GetTarget().GetGroup() == 0 { // the catalog always follows
		return func() {}, nil
	}
	release = func() { r.taken.Add(-appendCopies * size) }
	if need, has := uint64(r.taken.Add(appendCopies*size)), spare(); need > has {
		release()
		return nil, refusal.Errorf(typesv1.Reason_REASON_DISK_SPACE, "it needs %s of disk space for the entries that it lacks, and has %s above --space-stop: make room, or restart it with a lower limit",
			wording.Bytes(need), wording.Bytes(has))
	}
	return release, nil
}
