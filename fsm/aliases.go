package fsm

import (
	"crypto/sha256"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/internal/callers"
	"github.com/spexio/spex/fsm/internal/requests"
	"github.com/spexio/spex/fsm/internal/stage"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/storage/settings"
	"github.com/spexio/spex/internal/storage/snapshot"
	"github.com/spexio/spex/internal/verdict/reports"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file has the types, constants and functions that fsm exports on behalf of other packages. The package that declares a type documents
// its fields and methods.

// From package machine: what a shard and the catalog have in common.

// Key is an identifier: a namespace and the id of an instance, such as that of an order.
type Key = machine.Key

// KeyOf converts an identifier from the message that commands and snapshots carry.
func KeyOf(k *statev1.Key) Key { return machine.KeyOf(k) }

// SpecKey names a version of a specification: by namespace, name and version number.
type SpecKey = machine.SpecKey

// SpecKeyOf converts the key of a specification's version from the message that commands and snapshots carry.
func SpecKeyOf(k *statev1.SpecKey) SpecKey { return machine.SpecKeyOf(k) }

// StepRef names one step by identifier, incarnation and sequence number. It never names another step, even if the identifier is reused.
type StepRef = machine.StepRef

// StepRefOf converts the reference to a step from the message that commands and snapshots carry.
func StepRefOf(r *statev1.StepRef) StepRef { return machine.StepRefOf(r) }

// Result is the outcome of one command of a log entry: a value, whose type the machine's Apply method documents, or a refusal.
type Result = machine.Result

// Snapshot is an immutable view of a machine's state at one applied log index. It can be written out while further entries are applied.
type Snapshot = machine.Snapshot

// HashOf returns the applied index and the SHA-256 of a snapshot. Replicas with the same state at the same index have the same hash.
func HashOf(s Snapshot) (index uint64, sum [sha256.Size]byte, err error) { return machine.HashOf(s) }

// Slots is a range of slots, the hash values by which identifiers are divided among shards. It includes First and excludes End.
type Slots = machine.Slots

// AllSlots returns the range of all 16,384 slots.
func AllSlots() Slots { return machine.AllSlots() }

// ChildSlots returns the slots, which are hash values of identifiers, that the split s moves from the parent shard to the new one.
func ChildSlots(s *statev1.Split) Slots { return machine.ChildSlots(s) }

// A Horizon is a function that returns the watermark of a specification: the time, in Unix nanoseconds, up to which all its steps are
// stored. Only earlier deadlines can pass.
type Horizon = machine.Horizon

// ErasureMark names the newest erasure of instances that a machine has applied, and the last log entry that may mention erased data.
type ErasureMark = machine.ErasureMark

// Limits on the deviations of one version of a specification.
const (
	MaxDeviations = machine.MaxDeviations // distinct deviating transitions that a shard or the catalog keeps
	MaxPending    = machine.MaxPending    // deviations from a learned model that were found harmless; each new one is judged with them all
)

// From package judge: verdicts and their counts.

// Outcome is the verdict of a step as users see it: its conformance and its findings. For a forbidden step, it may also name the earlier
// step that led to it, or show how the instance's path violates the specification.
type Outcome = judge.Outcome

// Findings is an immutable list of what rules and timeouts have found at one step. A nil pointer is the empty list.
type Findings = judge.Findings

// DeviationView describes one deviating transition as one shard has counted it: its verdict, its count, and its first and last step.
type DeviationView = judge.DeviationView

// Activity counts the steps of a specification by conformance, and its timeouts, for metrics. It is no part of the replicated state.
type Activity = judge.Activity

// RuleName names a rule in all versions of its specification.
type RuleName = judge.RuleName

// RuleActivity counts how often a rule was passed, broken, overdue or unchecked, and how many of its findings were withdrawn, for metrics.
type RuleActivity = judge.RuleActivity

// Limits on the work for one step.
const (
	MaxFrontierPlaces = judge.MaxFrontierPlaces // size of an instance's frontier; with more nodes, the judge assumes it may be anywhere
	MaxReplayed       = judge.MaxReplayed       // stored steps that a late step can go before; more if these are only seconds old
)

// From package catalog: what the whole cluster must agree on.

// CatalogResult says what a command did that the catalog has applied: whether it changed anything, and the version number that resulted,
// such as that of a specification or of its model.
type CatalogResult = catalog.CatalogResult

// Cluster has the identity and the settings of the cluster.
type Cluster = catalog.Cluster

// Layout is how the slots are divided among the shards, with the splits that are finished or under way.
type Layout = catalog.Layout

// Placing has the settings for the placement of replicas on nodes.
type Placing = catalog.Placing

// CheckPlacing returns an error if a setting for the placement of replicas is out of bounds. A setting that is nil is not checked.
// deadAfter is how long a node must be silent before its replicas are replaced, or 0 for the default. replicas is the number per shard.
func CheckPlacing(deadAfter *time.Duration, replicas *uint32) *Error {
	return catalog.CheckPlacing(deadAfter, replicas)
}

// The default and the bounds of how long a node must be silent before its replicas are replaced.
const (
	DefaultDeadAfter = catalog.DefaultDeadAfter
	MinDeadAfter     = catalog.MinDeadAfter
	MaxDeadAfter     = catalog.MaxDeadAfter
)

// SpecView is one version of a specification in the catalog: its definition, and the status of its model.
type SpecView = catalog.SpecView

// NoSpec returns the error for a version that does not exist or, if version is 0, for a specification that does not exist.
func NoSpec(namespace, name string, version uint64) *Error {
	return catalog.NoSpec(namespace, name, version)
}

// ModelStatus describes a model by its mode, version and counts, without listing its transitions.
type ModelStatus = catalog.ModelStatus

// ReviewView is a person's decision to accept a deviating transition into a model, or to reject it.
type ReviewView = catalog.ReviewView

// JointTask has the deviations from one learned model that the catalog's leader must judge next. Each is judged together with those found
// harmless so far, since they may violate the specification in combination.
type JointTask = catalog.JointTask

// Limits on reviews, in which a person accepts or rejects transitions.
const (
	MaxReviewed    = catalog.MaxReviewed    // transitions in one acceptance or rejection
	MaxReviews     = catalog.MaxReviews     // accepted and rejected transitions of one version of a specification
	MaxOwnerBytes  = catalog.MaxOwnerBytes  // length of the reviewer's name
	MaxReasonBytes = catalog.MaxReasonBytes // length of the reviewer's reason
)

// Limits on what else the catalog keeps.
const (
	MaxDecisions   = catalog.MaxDecisions   // deviations of the cluster that somebody has triaged
	MaxDeletions   = catalog.MaxDeletions   // deleted specifications whose deletion is remembered
	MaxModelEvents = catalog.MaxModelEvents // events, such as a seal or an import, in the history of one model
	MaxWatermarks  = catalog.MaxWatermarks  // sources of one specification, each of which has a watermark
	MaxMemos       = catalog.MaxMemos       // saved states of source connectors, per specification (below feature level 10: per namespace)
)

// From package callers: the audit log.

// Change is an entry of the audit log: who changed what in the catalog, and when.
type Change = callers.Change

// From package feature: the versions of the machines' behaviour.

// FeatureLevel is the newest feature level whose log entries this build can apply. No leader proposes more than the catalog allows.
const FeatureLevel = feature.Newest

// The first feature level with each of these features. Package internal/feature has all levels, and says what they mean.
const (
	LevelAnswers = feature.Answers // a person can take responsibility for a transition that a model has learned or imported
	LevelBehind  = feature.Behind  // a step can name the request id of the step that must come before it
	LevelCallers = feature.Callers // tokens and the audit log
	LevelNotes   = feature.Notes   // the catalog keeps the state of its leader's tasks
	LevelRestore = feature.Restore // the restore of backups
	LevelLookup  = feature.Lookup  // steps are judged by a look-up in their specification, without a learned model
	LevelErasure = feature.Erasure // the erasure of instances
	LevelRules   = feature.Rules   // the data of steps, rules, and steps from sources
	LevelDisk    = feature.Disk    // instances lie on disk, and checkpoints replace full snapshots of a shard
	LevelSplit   = feature.Split   // the splitting of shards
	LevelZones   = feature.Zones   // the availability zones of nodes, and the setting auto_split for shards
)

// From package refusal: errors.

// Error is a refusal or failure with a machine-readable reason. It is the error type that passes from a machine to its clients.
type Error = refusal.Error

// Errorf returns an Error with a formatted message. The error says that the request was not applied.
func Errorf(reason typesv1.Reason, format string, args ...any) *Error {
	return refusal.Errorf(reason, format, args...)
}

// ReasonOf returns the reason of the first *Error in err's chain, and REASON_UNSPECIFIED when there is none.
func ReasonOf(err error) typesv1.Reason { return refusal.ReasonOf(err) }

// ErrorFromDetail converts an error from the message in which it travels on the wire. It returns nil for nil.
func ErrorFromDetail(d *typesv1.ErrorDetail) *Error { return refusal.FromDetail(d) }

// From package reports: a shard's log of its newest events, such as findings.

// ReportFilter selects reports, for example by specification, kind or time. The zero value selects all.
type ReportFilter = reports.Filter

// ReportPage is one page of a list of reports, with the id after which the next page begins.
type ReportPage = reports.Page

// ReportGap names a range of report ids in which a shard's feed is incomplete, since it has dropped the reports of some kinds.
type ReportGap = reports.Gap

// From package requests: the request ids by which a shard recognises retries.

const (
	// MinRemembered is the number of request ids of an identifier that are remembered however old they are.
	MinRemembered = requests.MinRemembered
	// MaxRemembered is the most request ids that a shard remembers for one identifier. An id may carry the time at which it was made. The
	// shard answers OUTCOME_UNKNOWN to an id that is no newer than a forgotten one, so a very late retry may fail, but is never applied
	// twice. A forgotten id from a fast clock blocks only itself. A very late retry whose id carries no time counts as a new request.
	MaxRemembered = requests.MaxRemembered
)

// From package settings: what an operator may change.

// Settings are what an operator may change while the cluster runs, mostly how much is retained. A zero field stands for its default.
type Settings = settings.Settings

// SettingsOf converts settings from the message that commands and snapshots carry.
func SettingsOf(s *statev1.Settings) Settings { return settings.Of(s) }

// The default and the bounds of Settings.RequestWindow: how long a shard remembers request ids and tombstones.
const (
	DedupeWindow                       = settings.DedupeWindow
	MinRequestWindow, MaxRequestWindow = settings.MinRequestWindow, settings.MaxRequestWindow
)

// The default and the bounds of Settings.ReportRetention: how many reports of each class, such as timeouts, a shard's feed keeps.
const (
	DefaultReportRetention                 = settings.DefaultReportRetention
	MinReportRetention, MaxReportRetention = settings.MinReportRetention, settings.MaxReportRetention
)

// The default and the bounds of Settings.Tombstones: how many tombstones of deleted and pruned instances a shard keeps.
const (
	DefaultTombstones            = settings.DefaultTombstones
	MinTombstones, MaxTombstones = settings.MinTombstones, settings.MaxTombstones
)

// The default and the bounds of Settings.SpecVersions: how many versions of a specification are kept even if nothing uses them.
const (
	DefaultSpecVersions              = settings.DefaultSpecVersions
	MinSpecVersions, MaxSpecVersions = settings.MinSpecVersions, settings.MaxSpecVersions
)

// MaxSpecificationVersions bounds the versions of all specifications in the catalog together, over all namespaces.
const MaxSpecificationVersions = settings.MaxSpecificationVersions

// From package snapshot: the format of snapshots.

// ErrSnapshot is wrapped by every error about the content of a machine's snapshot, as when it is damaged.
var ErrSnapshot = snapshot.ErrDamaged

// From package stage: payloads that are too large for one log entry.

// NewPayload wraps a message as the payload of a command. If the message is too large for one log entry, it also returns chunks of it,
// which must be applied before that command.
func NewPayload(m proto.Message) (*statev1.Payload, []*statev1.StageChunk, error) {
	return stage.NewPayload(m)
}

// MaxUploadBytes bounds the payload of a command that is too large for one log entry and is sent in chunks. MaxChunkBytes bounds one chunk.
const MaxUploadBytes, MaxChunkBytes = stage.MaxUploadBytes, stage.MaxChunkBytes
