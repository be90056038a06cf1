package cluster

import (
	"context"
	"encoding/base64"
	"strconv"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/cluster/internal/clock"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/node/deviations"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/sys/failpoint"
	"github.com/spexio/spex/internal/wire/callctx"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/shard"
)

// prepareRead makes the machine fresh enough for a read, and returns how fresh it is.
func (r *replica) prepareRead(ctx context.Context, c spexv1.Consistency, minIndex uint64) (*spexv1.ReadInfo, error) {
	info := &spexv1.ReadInfo{Shard: r.id, NodeId: r.node.cfg.Self.GetId()}
	if c == spexv1.Consistency_CONSISTENCY_STALE {
		if _, leading := r.group.Leading(); !leading {
			info.AgeNanos = age(r.group.Status().LastContact)
		}
		if r.machine.Applied() == 0 && r.node.catalog.machine.Origin(r.id) != nil { // it waits for a copy
			return nil, r.behindSplit()
		}
	} else if _, err := r.group.ReadIndex(ctx); err != nil {
		return nil, err
	}
	if minIndex > 0 && !(failpoint.BreaksEnabled && failpoint.IsBroken(failpoint.MinIndexIgnored)) {
		if err := r.group.WaitApplied(ctx, minIndex); err != nil {
			return nil, err
		}
	}
	info.Index = r.machine.Applied()
	return info, r.machine.CheckLoaded()
}

// instanceRead is a request that reads one instance.
type instanceRead interface {
	keyed
	GetConsistency() spexv1.Consistency
	GetMinIndex() uint64
}

// readOwned reads an instance once the machine is fresh enough, unless a split has moved the instance by the end of the read.
func readOwned[Resp any](ctx context.Context, r *replica, req instanceRead, read func(*spexv1.ReadInfo) (*Resp, error)) (resp *Resp, err error) {
	key := keyOf(req)
	if moved := r.machine.CheckOwned(key); moved != nil {
		return nil, moved
	}
	if req.GetMinIndex() > r.machine.Applied() { // the index may be of the log of a child, and this log may never get there
		var stop func()
		ctx, stop = r.whileOwned(ctx, key)
		defer stop()
	}
	info, err := r.prepareRead(ctx, req.GetConsistency(), req.GetMinIndex())
	if err == nil {
		resp, err = read(info)
	}
	if moved := r.machine.CheckOwned(key); moved != nil {
		return nil, moved
	}
	return resp, err
}

// whileOwned returns a context that ends when a split moves an identifier.
func (r *replica) whileOwned(ctx context.Context, key machine.Key) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	unwatch := r.node.cfg.background.watch(shortPause, func() {
		defer cancel()
		for divided := r.divided.Changed(); ctx.Err() == nil && r.machine.CheckOwned(key) == nil; {
			select {
			case <-divided:
				divided = r.divided.Changed()
			case <-ctx.Done():
			}
		}
	})
	return ctx, func() {
		cancel()
		unwatch()
	}
}

// age returns how long ago a replica last heard from its leader, in nanoseconds.
func age(contact time.Time) int64 {
	if contact.IsZero() {
		return int64(time.Duration(1<<63 - 1))
	}
	return max(0, int64(time.Since(contact)))
}

// reader answers reads from this replica, once prepareRead has made it fresh enough.
func (r *replica) reader(ctx context.Context, namespace string) *api.Reader {
	return &api.Reader{ID: r.id, Machine: r.machine, Queries: r.node.queries, Specs: callctx.LimitsFrom(ctx).In(namespace), Now: r.node.clock.Now}
}

func (r *replica) serveGet(ctx context.Context, req *spexv1.GetInstanceRequest) (*spexv1.GetInstanceResponse, error) {
	return readOwned(ctx, r, req, func(info *spexv1.ReadInfo) (*spexv1.GetInstanceResponse, error) {
		return r.reader(ctx, req.GetNamespace()).Instance(req, info)
	})
}

// serveHistory returns a page of the steps that the shard keeps. The token has the next
// sequence number and the incarnation, since the steps of another incarnation are another
// history.
func (r *replica) serveHistory(ctx context.Context, req *spexv1.GetHistoryRequest) (*spexv1.GetHistoryResponse, error) {
	return readOwned(ctx, r, req, func(info *spexv1.ReadInfo) (*spexv1.GetHistoryResponse, error) {
		return r.reader(ctx, req.GetNamespace()).History(req, info, historyTokens{})
	})
}

// historyTokens are the page tokens of GetHistory in a cluster, for api.Reader.History.
type historyTokens struct{}

func (historyTokens) Seal(incarnation, seq uint64) string {
	return base64.RawURLEncoding.EncodeToString([]byte(strconv.FormatUint(incarnation, 36) + "." + strconv.FormatUint(seq, 36)))
}

func (historyTokens) Open(token string) (incarnation, seq uint64, ok bool) {
	raw, err := base64.RawURLEncoding.DecodeString(token)
	if err != nil {
		return 0, 0, false
	}
	for i, b := range raw {
		if b == '.' {
			incarnation, err1 := strconv.ParseUint(string(raw[:i]), 36, 64)
			seq, err2 := strconv.ParseUint(string(raw[i+1:]), 36, 64)
			return incarnation, seq, err1 == nil && err2 == nil
		}
	}
	return 0, 0, false
}

// serveDeviations returns as many deviations as fit into one answer and into the memory of a list, the most frequent
// ones first. It does not apply the limit of the request: a deviation that is rare here
// may be frequent on other shards.
func (r *replica) serveDeviations(ctx context.Context, req *spexv1.ListDeviationsRequest, mayOutline bool) (*peerv1.ForwardResponse, error) {
	if _, err := r.prepareRead(ctx, req.GetConsistency(), 0); err != nil {
		return nil, err
	}
	most := r.node.lists.Share(int(r.node.catalog.machine.Cluster().Shards))
	now := r.node.clock.Now()
	read := deviations.OfShard
	outlined := mayOutline && deviations.WorthOutlining(r.machine, r.node.catalog.machine, req, most)
	if outlined {
		read = deviations.OutlineOfShard
	}
	resp := read(r.machine, r.node.catalog.machine, req, most, now)
	if clock.LogAhead(r.machine.Time(), now) > 0 {
		resp.BlindSpots = append(resp.BlindSpots, &spexv1.BlindSpot{Kind: triage.LogAhead})
	}
	boundDeviations(resp)
	return &peerv1.ForwardResponse{Outlined: outlined, Response: &peerv1.ForwardResponse_Deviations{Deviations: resp}}, nil
}

// maxAnswerBytes bounds answers whose size does not follow from their number of elements.
// It is well below what nodes and clients accept in one message.
const maxAnswerBytes = shard.MaxAppendEntries * shard.MaxEntryBytes / 2

// boundDeviations cuts off the deviations that do not fit into one answer.
func boundDeviations(resp *spexv1.ListDeviationsResponse) {
	size := 0
	fit := func(list *[]*spexv1.DeviationInfo) bool {
		for i, d := range *list {
			// Tag and length of the element take up to 7 bytes.
			if size += proto.Size(d) + 7; size > maxAnswerBytes {
				*list = (*list)[:i]
				return false
			}
		}
		return true
	}
	// The field deviations gets its room first.
	if !fit(&resp.Deviations) {
		resp.Truncated, resp.OnlyOverflow = true, false
	}
	if !fit(&resp.List) {
		resp.ListTruncated = true
	}
}
