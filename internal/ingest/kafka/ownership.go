package kafka

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/spexio/spex/internal/ingest/source"
)

// commitNote, followed by the id of the topic, is the metadata of a commit. Before Kafka 4.2 a commit
// names its topic only by name, so it can land on the successor of a deleted topic.
const commitNote = "spex topic "

// destinationNote takes the place of commitNote, and has lines with the destination and the memory after the id. Earlier releases ignore it.
const destinationNote = "spex ingest of topic "

// A partition is one for as long as this copy owns it. If it is assigned again, it is another, so
// that late marks cannot move it.
type partition struct {
	stream, place string
	// next is the offset before which the records are in the sink, or -1 until that is known. epoch is the leader epoch of the record
	// before it, or -1. Once the partition is fetched, both belong to the goroutine that polls, as do trail and survivors.
	next  int64
	epoch int32
	trail
	survivors survivors
	// stored is how far the records are in Spex, and committed how far that is confirmed to Kafka. The mutex of the ownership guards them.
	stored    progress
	committed kgo.EpochOffset
}

// unknown is the place of a partition that has no commit and has had no record.
var unknown = kgo.EpochOffset{Epoch: -1, Offset: -1}

// A beginning is where a partition is read from whose commit is missing or does not count.
type beginning struct {
	// at is a time for cluster.offsets.
	at int64
	// behind is set if the partition is read again for records that Spex may have lost, and uncommitted if the group has no offset there.
	behind, uncommitted bool
}

// ownership has the partitions of one session, and commits their offsets. It is safe for
// concurrent use.
type ownership struct {
	group    string
	topics   map[string]topic
	health   *health
	cluster  *cluster
	followed *followed
	// destination is nil in a session without a group. start is the time at which a partition begins that has no commit.
	destination source.Destination
	start       int64
	// changed gets a value when the partitions or the membership have changed.
	changed chan struct{}
	// committing is held for a commit, so that none is under way when partitions are given up.
	committing sync.Mutex

	// mu guards the fields below.
	mu         sync.Mutex
	partitions map[partitionID]*partition
	// beginnings has the partitions for which adjust has yet to find an offset.
	beginnings map[partitionID]beginning
	joined     bool
	// groupErr says why this copy is not in the group.
	groupErr error
	// settled is closed when the last mark has been called.
	settled chan struct{}
}

func newOwnership(r *reader, c *cluster, topics map[string]topic, h *health) *ownership {
	o := &ownership{group: r.config.Group, topics: topics, health: h, cluster: c, followed: r.followed, destination: r.destination, start: r.startTime(),
		changed: make(chan struct{}, 1), partitions: map[partitionID]*partition{}, beginnings: map[partitionID]beginning{},
		settled: make(chan struct{})}
	close(o.settled)
	return o
}

// partition returns a partition, which this copy owns from now on.
func (o *ownership) partition(id partitionID) *partition {
	o.mu.Lock()
	defer o.mu.Unlock()
	p := o.partitions[id]
	if p == nil {
		p = &partition{
			// The name is for people, and cut so that the stream has at most 64 bytes.
			stream: fmt.Sprintf("%.30s/%s/%d", id.topic, o.topics[id.topic].id, id.number),
			place:  fmt.Sprintf("topic %s, partition %d, offset ", id.topic, id.number),
		}
		p.beginLocked(unknown, memory{Past: o.topics[id.topic].successor})
		p.gap = o.health.gap
		o.partitions[id] = p
	}
	return p
}

func (p *partition) beginLocked(at kgo.EpochOffset, m memory) {
	p.next, p.epoch, p.memory = at.Offset, at.Epoch, m
	p.stored, p.committed = progress{at, m}, at
}

// takeAll takes every partition, for a session without a group.
func (o *ownership) takeAll() {
	for name, t := range o.topics {
		for number := range int32(t.partitions) {
			o.partition(partitionID{name, number})
		}
	}
	o.setMembership(true, nil)
}

// assigned is called after each rebalance, with the partitions that are new to this copy. These are
// taken only once their offsets are fetched.
func (o *ownership) assigned(_ context.Context, _ *kgo.Client, added map[string][]int32) {
	if len(added) == 0 {
		o.setMembership(true, nil)
	}
}

// fetched notes where the group has left off in newly assigned partitions.
func (o *ownership) fetched(_ context.Context, _ *kgo.Client, resp *kmsg.OffsetFetchResponse) error {
	for _, group := range resp.Groups {
		for _, t := range group.Topics {
			for name, known := range o.topics { // newer brokers give only the id
				if name == t.Topic || known.id == topicID(t.TopicID) {
					o.resume(name, t.Partitions)
				}
			}
		}
	}
	return nil
}

func (o *ownership) resume(topic string, commits []kmsg.OffsetFetchResponseGroupTopicPartition) {
	for _, commit := range commits {
		id := partitionID{topic, commit.Partition}
		p, standing := o.partition(id), source.Same
		was, ours := strings.CutPrefix(orEmpty(commit.Metadata), commitNote)
		if !ours {
			was, ours = strings.CutPrefix(was, destinationNote)
		}
		was, earlier, _ := strings.Cut(was, "\n")
		earlier, remembered, _ := strings.Cut(earlier, "\n")
		if o.destination != nil && commit.Offset >= 0 {
			standing = o.destination.Since(earlier)
		}
		// What follows from the records is learned anew if they are read again.
		m, afresh := memory{Past: commit.Offset >= 0 || o.topics[topic].successor}, memory{}
		if ours {
			m = recall(remembered, time.Now())
			afresh.Upgraded, afresh.Reused = m.Upgraded, m.Reused
		}
		at := unknown
		switch {
		case ours && was != o.topics[topic].id:
			o.health.gap("the committed offset is of a deleted topic "+topic+", and the partition is read from its start", "topic", topic, "partition", id.number)
			m = memory{Past: true, Upgraded: m.Upgraded}
			o.goBack(id, beginning{at: atStart})
		case standing == source.Again:
			m = afresh
			o.goBack(id, beginning{at: o.start})
		case standing == source.Behind && ours: // any other offset is an operator's choice
			o.health.log.Warn("Spex was restored, recovered or replaced, and may lack steps: the partition is read again", "topic", topic, "partition", id.number)
			m = afresh
			o.goBack(id, beginning{at: o.start, behind: true})
		case commit.Offset < 0:
			o.goBack(id, beginning{at: o.start, uncommitted: true})
		default:
			at = kgo.EpochOffset{Epoch: commit.LeaderEpoch, Offset: commit.Offset}
		}
		o.mu.Lock()
		p.beginLocked(at, m)
		o.mu.Unlock()
	}
}

// goBack makes a partition begin at another offset than the committed one.
func (o *ownership) goBack(id partitionID, to beginning) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.beginnings[id] = to
}

// adjust, which is called after fetched, finds the offsets of the beginnings. A partition that has nothing to read counts as read up
// to its end, so that it gets a commit: without one, the next run could not tell that records have come and gone.
func (o *ownership) adjust(ctx context.Context, offsets map[string]map[int32]kgo.Offset) (map[string]map[int32]kgo.Offset, error) {
	o.mu.Lock()
	beginnings := o.beginnings
	o.beginnings = map[partitionID]beginning{}
	o.mu.Unlock()
	times := map[partitionID]int64{}
	for id, b := range beginnings {
		if _, ok := offsets[id.topic][id.number]; ok {
			times[id] = b.at
		}
	}
	spans, err := o.cluster.spans(ctx, times)
	if err != nil {
		return nil, err
	}
	for id, log := range spans {
		offsets[id.topic][id.number] = kgo.NewOffset().At(log.first)
		if err := o.noteRemoved(ctx, id, beginnings[id], log); err != nil {
			return nil, err
		}
		if log.first == log.end {
			p := o.partition(id)
			o.mu.Lock()
			p.next = log.end
			o.mu.Unlock()
		}
	}
	o.setMembership(true, nil)
	return offsets, nil
}

// noteRemoved counts a gap if a partition begins after records that Kafka has removed, and that Spex should have.
func (o *ownership) noteRemoved(ctx context.Context, id partitionID, b beginning, log span) error {
	if log.start == 0 || log.first != log.start {
		return nil
	}
	attributes := []any{"topic", id.topic, "partition", id.number, "first_offset", log.first}
	switch {
	case b.behind:
		o.health.gap("Kafka has removed the oldest records of the topic "+id.topic+", and Spex may have lost some of them", attributes...)
	case b.uncommitted:
		wasRead, err := o.followed.has(ctx, o.topics[id.topic])
		if wasRead {
			o.health.gap("the consumer group has no offsets any more, and Kafka has removed records of the topic "+id.topic+" that may be unread", attributes...)
		}
		return err
	}
	return nil
}

// revoked gives Spex a moment to store what was read, and commits it, so that the next owner has
// little to read again.
func (o *ownership) revoked(ctx context.Context, client *kgo.Client, gone map[string][]int32) {
	o.mu.Lock()
	settled, owns := o.settled, len(o.partitions) > 0
	o.mu.Unlock()
	if len(gone) == 0 || !owns {
		return
	}
	wait, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	select {
	case <-settled:
	case <-wait.Done():
	}
	_ = o.commit(ctx, client) // commits can fail in a rebalance: then the records are read again
	o.lost(ctx, client, gone)
}

// lost forgets partitions.
func (o *ownership) lost(_ context.Context, _ *kgo.Client, gone map[string][]int32) {
	o.committing.Lock()
	defer o.committing.Unlock()
	o.mu.Lock()
	defer o.mu.Unlock()
	for name, numbers := range gone {
		for _, number := range numbers {
			delete(o.partitions, partitionID{name, number})
		}
	}
}

func (o *ownership) dropAll() {
	o.mu.Lock()
	defer o.mu.Unlock()
	clear(o.partitions)
}

func (o *ownership) setMembership(joined bool, err error) {
	o.mu.Lock()
	o.joined, o.groupErr = joined, err
	o.mu.Unlock()
	select {
	case o.changed <- struct{}{}:
	default:
	}
}

// membership returns whether this copy is in the group, its number of partitions, and what keeps it out.
func (o *ownership) membership() (joined bool, partitions int, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.joined, len(o.partitions), o.groupErr
}

// progress is an offset with the memory of the records before it.
type progress struct {
	kgo.EpochOffset
	memory memory
}

// mark, which is for the goroutine that polls, returns the function to call when all that is in the sink now is stored.
func (o *ownership) mark() func() {
	o.mu.Lock()
	defer o.mu.Unlock()
	read := map[*partition]progress{}
	for _, p := range o.partitions {
		if p.next >= 0 {
			read[p] = progress{kgo.EpochOffset{Epoch: p.epoch, Offset: p.next}, p.memory}
		}
	}
	settled := make(chan struct{})
	o.settled = settled
	return func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		for p, at := range read {
			p.stored = at
		}
		close(settled)
	}
}

func (o *ownership) storedOffsets() map[partitionID]kgo.EpochOffset {
	o.mu.Lock()
	defer o.mu.Unlock()
	stored := map[partitionID]kgo.EpochOffset{}
	for id, p := range o.partitions {
		stored[id] = p.stored.EpochOffset
	}
	return stored
}

// commit confirms to Kafka what Spex has stored. A refusal because of a rebalance is no error.
func (o *ownership) commit(ctx context.Context, client *kgo.Client) error {
	o.committing.Lock()
	defer o.committing.Unlock()
	offsets, due := map[string]map[int32]kgo.EpochOffset{}, map[*partition]kgo.EpochOffset{}
	memories := map[partitionID]memory{}
	o.mu.Lock()
	for id, p := range o.partitions {
		if stored := p.stored.EpochOffset; stored != p.committed {
			if offsets[id.topic] == nil {
				offsets[id.topic] = map[int32]kgo.EpochOffset{}
			}
			offsets[id.topic][id.number], due[p] = stored, stored
			memories[id] = p.stored.memory
		}
	}
	o.mu.Unlock()
	if len(due) == 0 {
		return nil
	}
	annotate := func(req *kmsg.OffsetCommitRequest) error {
		o.annotate(req, memories)
		return nil
	}
	ctx, cancel := context.WithTimeout(kgo.PreCommitFnContext(ctx, annotate), requestTimeout)
	defer cancel()
	var err error
	client.CommitOffsetsSync(ctx, offsets, func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, failure error) {
		if err = failure; err == nil {
			err = firstRefusal(resp)
		}
	})
	switch {
	case err == nil:
		o.mu.Lock()
		defer o.mu.Unlock()
		for p, at := range due {
			p.committed = at
		}
	case !errors.Is(err, kerr.RebalanceInProgress) && !errors.Is(err, kerr.IllegalGeneration) && !errors.Is(err, kerr.UnknownMemberID):
		return fmt.Errorf("commit the offsets of the group %s: %w", o.group, err)
	}
	return nil
}

func (o *ownership) annotate(req *kmsg.OffsetCommitRequest, memories map[partitionID]memory) {
	for _, t := range req.Topics {
		for i, p := range t.Partitions {
			note := commitNote + o.topics[t.Topic].id
			if o.destination != nil {
				note = destinationNote + o.topics[t.Topic].id + "\n" + o.destination.String() + "\n" + memories[partitionID{t.Topic, p.Partition}].String()
			}
			t.Partitions[i].Metadata = &note
		}
	}
}

func firstRefusal(resp *kmsg.OffsetCommitResponse) error {
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 {
				return kerr.ErrorForCode(p.ErrorCode)
			}
		}
	}
	return nil
}
