//go:build !spexbroken

package transport

import "github.com/hashicorp/raft"

// appendEarly does nothing in a normal build. It has a purpose only in builds with deliberate
// faults; see package internal/sys/broken.
func appendEarly(*RaftTransport, raft.ServerAddress, *raft.AppendEntriesRequest, *raft.AppendEntriesResponse) error {
	return nil
}
