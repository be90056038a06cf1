// Package source is the contract between a source of records, such as a file, a topic or
// a database, and the pipeline of spex ingest, which maps records to steps and stores them.
//
// Every source implements [Source], states its [Abilities], and confirms a record only from a mark of its [Sink]. Each further
// promise needs more:
//
//   - Deadlines wait for unread records: tell the [Timekeeper] how far the origin of the records is read.
//   - A restore of Spex hides no loss: keep the name of the [Destination], or ask the [Witness], or be a [Resyncer].
//   - A run on another machine notices a gap: keep a memo in the [Memory]. The [Sampler] stands in for a missing memo.
//   - Entities that vanish without a record lose their instances: sweep the [Inventory].
//   - Steps read several rows: give the [Joiner] a [Database], and end each transaction as [Transactional] says.
//   - Records are steps already, and are gone once they are confirmed: give each a [Ready] step, and tell the [Receiver] what is lost.
//
// There is no source for OpenTelemetry, because OTLP has no order and loses unsent batches.
package source

import (
	"context"
	"io"
	"log/slog"
	"strconv"
	"time"

	"github.com/spexio/spex/internal/ingest/schema"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A Source reads records.
type Source interface {
	// Read hands records to the sink, those of one entity in their order. It waits out
	// outages, and reports them to the sink. It returns nil at the end of the input,
	// the error of ctx or of the sink, or an error that only a person can resolve.
	//
	// The sink outlives ctx by a few seconds. So a source that is told to stop can call
	// Flush with context.WithoutCancel(ctx), and confirm what has been stored.
	Read(ctx context.Context, sink Sink) error
}

// A Resyncer is a Source that can bring any cluster to the present state of its entities.
type Resyncer interface {
	// Resync says that Spex has lost steps that were confirmed. It is called between two
	// calls of Read, and the second begins with a gap.
	Resync()
}

// Options is what every source is made with, besides its part of the mapping.
type Options struct {
	// Name is the name of the mapping: 1 to 48 of a-z, 0-9, _ and -. Copies of one mapping
	// share it. It is the basis for the default name of a slot or a consumer group.
	Name string
	// Checksum changes when the mapping is edited so that records may become other steps.
	Checksum uint32
	// ReadOnly is set for dry runs and discovery. The source confirms nothing, leaves
	// nothing behind, and does not disturb a copy that ingests at the same time.
	ReadOnly bool
	// Sampling, with ReadOnly, has a database read only a sample of its existing rows. It may be nil.
	Sampling *schema.Sampling
	// Fields has the keys of each field of a record that the mapping names.
	Fields [][]string
	// IDFields has those of them that name instances.
	IDFields [][]string
	// Dated is set if each step takes its time from its record.
	Dated bool
	// Needs has the columns that the mapping reads, if the records are changes of rows.
	Needs []Need
	// Spares says which of the Needs may go. With nil, none may.
	Spares Spares
	// Expected says what the mapping and its specifications take a column to have. It may be nil.
	Expected func(table, column string) Expectation
	// Seeds has a hash for each entry of the mapping that seeds totals from existing rows. A source
	// that can reads these again if one is new.
	Seeds []uint32
	// FormerSeeds returns the first of Seeds as they were before columns were renamed. former has their old names, by table
	// and present name. It may be nil.
	FormerSeeds func(former map[[2]string]string) []uint32
	// Comparing is for a source of rows.
	Comparing Comparing
	// Getenv reads the variables that hold secrets.
	Getenv func(name string) string
	// Stdin is the standard input of the command.
	Stdin io.Reader
	// Destination may be used once Read has begun, and is nil with ReadOnly.
	Destination Destination
	// Memory is like Destination in that. It may be nil.
	Memory Memory
	// Log takes what an operator should know. It must get no secret.
	Log *slog.Logger
}

// A Sink takes what a source reads. Put, Mark and Flush are for one goroutine at a time;
// Report may be called concurrently.
type Sink interface {
	// Put takes a record. It blocks while too much waits for Spex, which lasts as long as
	// an outage. If it returns the error of ctx, it has not taken the record, and may be
	// called again. Any other error ends the run.
	Put(ctx context.Context, r Record) error
	// Mark has stored called once every record put so far is stored in Spex or skipped
	// for good: at once, if nothing waits. A later mark must cover the earlier ones,
	// since it may replace them. Marks are called in order, from any goroutine, and must
	// neither block nor call the sink. Mark does not block.
	Mark(stored func())
	// Flush waits until every record put so far is stored or skipped, and the last mark
	// has been called.
	Flush(ctx context.Context) error
	// Report replaces the status that progress, metrics and the health check show. Until
	// the first report, the source counts as starting.
	Report(Status)
}

// A Record is one event of a source. It must be the same whenever it is read again.
type Record struct {
	// JSON is the valid JSON object that the mapping calls e. Changes of rows have
	// Debezium's shape: op (c, u, d or r), before, after and source.
	JSON string
	// Ready is set if the record needs no mapping.
	Ready *Ready
	// Err, instead of JSON, says why the record cannot be read. The mapping decides
	// whether it is skipped or stops the run.
	Err error
	// Hides, with Err, is how many further records may be lost with this one, since they share its line.
	Hides int
	// Marked is the instance that a source of steps has had marked for a record with Err, or "".
	Marked string
	// Unreadable, with Err, is a checksum of what the source has there, and of where that is. With 0, each reading counts the record.
	Unreadable uint64
	Kind       Kind
	// AfterGap is set if earlier records of the entity may be lost. Steps that have a state are then sent as for Resync.
	AfterGap bool
	// Place tells a person where the record is.
	Place Place
	// Key names the columns that tell a person which row it is. Only changes of rows have it.
	Key []string
	// Table, without its schema, is set by a source that serves a Joiner. NewKey is set for an update that changes the key.
	Table  string
	NewKey bool
	// MayHaveExisted is set for an insertion that may stand for the update of a row. Its steps adopt where they would begin.
	MayHaveExisted bool
	// MayHaveCounted is set if rows have left the table without a record. An insertion with a key that has counted is then such a row.
	MayHaveCounted bool
	// Position makes a record count once. With the instance, it also identifies the event.
	Position Position
	// StreamKey, if it is not empty, has chosen the stream of the record among all those of the source, as the key of a message does in the
	// only topic of a mapping.
	StreamKey []byte
	// Inner is what the program wrote, if JSON also has the fields of a container runtime or a shipper.
	Inner string
	// EventID identifies an event that may recur at another position. It may be empty.
	EventID string
	// Time is when the event happened, or zero if the source does not know.
	Time time.Time
	// Database is set, by DatabaseOf, if the record is a change of a database and has the order of its commit: Time is that of the commit,
	// to the microsecond, or LogPlace tells it. LogPlace is empty, and not nil, for a change that has neither.
	Database uint32
	LogPlace *typesv1.LogPlace
	// Transaction is that of a change of a database, as far as the source knows it.
	Transaction Transaction
	// Incomplete says what the record lacks of the Needs. It is mapped as it is, and counted as not checked.
	Incomplete string
	// Doubt is set for a change within a gap. A Resync of every entity follows.
	Doubt Doubt
}

// Transaction has the fields of a typesv1.Transaction.
type Transaction struct{ ID, Changes string }

// Doubt says whether the instances of a change may lack an earlier one. Steps that cannot be judged for that are not sent, and
// their record counts as not checked.
type Doubt uint8

const (
	// NoDoubt lets all steps be judged.
	NoDoubt Doubt = iota
	// Restated is a change that follows a Resync of its old row. Its steps that have a state can be judged.
	Restated
	// InDoubt lets no step be judged.
	InDoubt
)

// Kind says how the steps of a record are judged.
type Kind uint8

const (
	// Change is something that happened. It gets a verdict.
	Change Kind = iota
	// Snapshot is an entity as it was found. It is adopted if Spex does not know it, and
	// otherwise changes nothing.
	Snapshot
	// Resync is an entity as it was found after a gap. Its instance moves to the reported
	// state without a verdict, or is adopted.
	Resync
	// Delete says that the entity is gone. JSON has its key under before, and after is
	// null. The mapping's on_delete decides what follows.
	Delete
	// Truncate says that all rows of a table are gone, in a source that cannot tell which. JSON names the table under source.
	Truncate
)

// A Position orders the records of one entity within a stream: by Offset, then by Index.
// Spex drops a step that is not past the position that its instance has for the stream.
type Position struct {
	// Stream names the sequence in at most 64 bytes: a partition, a file, a database
	// system. Without it the record has no position.
	Stream string
	Offset uint64
	// Index is below 1<<56: the pipeline appends the number of the mapping's step.
	Index uint64
}

// A Place is written as Prefix and Number: "events.jsonl:" and 12. It has two parts so
// that no text is built for the many records that nobody asks about.
type Place struct {
	Prefix string
	Number int64
}

// String returns the place for a message.
func (p Place) String() string { return p.Prefix + strconv.FormatInt(p.Number, 10) }

// Status is how a source is doing.
type Status struct {
	// Err says why the source cannot be read at present. The pipeline logs when an outage
	// begins and ends. It must hold no secret.
	Err error
	// Unread says what the source leaves out although it works, and how to mend that.
	Unread string
	// Standby is set while another copy does the work. That is healthy.
	Standby bool
	// Lag is how much the source has that is not confirmed, in LagUnit.
	Lag     int64
	LagUnit Unit
	// Gaps counts how often, in this run, the source had lost records before they were read.
	// Spex has been told of a gap before the next Put or Flush returns.
	Gaps int
	// GapReason says why the last of them opened. The list of deviations shows it, and Err too.
	GapReason string
}

// Unit is what a lag is counted in. It is empty if the lag is unknown.
type Unit string

// The units of a lag.
const (
	Bytes   Unit = "bytes"
	Records Unit = "records"
)
