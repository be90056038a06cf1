package fsm

import (
	"crypto/sha256"
	"time"

	"github.com/spexio/spex/fsm/internal/catalog"
	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/fsm/internal/machine"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// CatalogResult is the value of the results that Catalog.Apply returns.
type CatalogResult = catalog.CatalogResult

// Cluster has the identity and the settings of the cluster.
type Cluster = catalog.Cluster

// MaxDeletions bounds the notes about deleted specifications.
const MaxDeletions = catalog.MaxDeletions

// JointTask has the deviations from one model that the catalog's leader must judge next, and the data that the judgements depend on.
type JointTask = catalog.JointTask

// MaxWatermarks bounds the sources of one specification.
const MaxWatermarks = catalog.MaxWatermarks

// MaxMemos bounds the memos of the sources of one specification; below feature level 10, of one namespace.
const MaxMemos = catalog.MaxMemos

// ModelStatus describes a model without its content.
type ModelStatus = catalog.ModelStatus

// DefaultDeadAfter is how long a node must be silent before its replicas are replaced, unless the cluster sets another time.
const DefaultDeadAfter = catalog.DefaultDeadAfter

// MinDeadAfter is the shortest time that a cluster may set.
const MinDeadAfter = catalog.MinDeadAfter

// MaxDeadAfter is the longest time that a cluster may set.
const MaxDeadAfter = catalog.MaxDeadAfter

// Placing has the settings for the placement of replicas.
type Placing = catalog.Placing

// CheckPlacing checks the bounds of the settings for placement: how long a node must be silent before its replicas are replaced, 0 for the default, and how many nodes should hold each shard.
func CheckPlacing(deadAfter *time.Duration, replicas *uint32) *Error {
	return catalog.CheckPlacing(deadAfter, replicas)
}

// SpecView is one version of a specification with its model.
type SpecView = catalog.SpecView

// NoSpec returns the error for a version that does not exist or, if version is 0, for a specification that does not exist.
func NoSpec(namespace, name string, version uint64) *Error {
	return catalog.NoSpec(namespace, name, version)
}

// MaxReviewed bounds the transitions of one acceptance or rejection.
const MaxReviewed = catalog.MaxReviewed

// MaxReviews bounds the accepted and rejected transitions of one version of a specification.
const MaxReviews = catalog.MaxReviews

// MaxOwnerBytes and MaxReasonBytes bound the name of the reviewer and the reason.
const MaxOwnerBytes = catalog.MaxOwnerBytes

const MaxReasonBytes = catalog.MaxReasonBytes

// MaxModelEvents bounds the history of a model.
const MaxModelEvents = catalog.MaxModelEvents

// ReviewView is a person's decision about a transition.
type ReviewView = catalog.ReviewView

// Layout is how the slots are divided among the shards.
type Layout = catalog.Layout

// MaxDecisions bounds the deviations of a cluster whose state somebody has set.
const MaxDecisions = catalog.MaxDecisions

// ErasureMark says how far a machine has erased.
type ErasureMark = machine.ErasureMark

// MaxFrontierPlaces bounds the frontier of an instance: the places of the specification where the instance may be.
const MaxFrontierPlaces = judge.MaxFrontierPlaces

// SpecKey names a version of a specification.
type SpecKey = machine.SpecKey

// SpecKeyOf is the inverse of Proto.
func SpecKeyOf(k *statev1.SpecKey) SpecKey { return machine.SpecKeyOf(k) }

// Key names an instance identifier.
type Key = machine.Key

// KeyOf is the inverse of Proto.
func KeyOf(k *statev1.Key) Key { return machine.KeyOf(k) }

// StepRef names one step, and never another one later.
type StepRef = machine.StepRef

// StepRefOf is the inverse of Proto.
func StepRefOf(r *statev1.StepRef) StepRef { return machine.StepRefOf(r) }

// A Horizon returns until when all steps of a specification are stored, in Unix nanoseconds.
type Horizon = machine.Horizon

// MaxReplayed bounds the steps that a late step can pass, and so the work for it.
const MaxReplayed = judge.MaxReplayed

// Result is the outcome of one command of an entry: a value, whose type the Apply method of the machine documents, or the reason why the machine refused the command.
type Result = machine.Result

// Activity counts what happened to the instances of a specification, for metrics.
type Activity = judge.Activity

// RuleName names a rule in all versions of its specification.
type RuleName = judge.RuleName

// RuleActivity is like Activity, for a rule.
type RuleActivity = judge.RuleActivity

// MaxDeviations bounds the distinct deviations that a shard counts for one version of a specification; see makeRoom.
const MaxDeviations = machine.MaxDeviations

// MaxPending bounds the pending set.
const MaxPending = machine.MaxPending

// DeviationView counts a distinct deviating transition on this shard.
type DeviationView = judge.DeviationView

// Snapshot is an immutable view of a machine's state at one applied index.
type Snapshot = machine.Snapshot

// HashOf returns the SHA-256 of a snapshot.
func HashOf(s Snapshot) (index uint64, sum [sha256.Size]byte, err error) { return machine.HashOf(s) }

// Slots is the slots from First up to End, without End.
type Slots = machine.Slots

// AllSlots returns every slot.
func AllSlots() Slots { return machine.AllSlots() }

// ChildSlots returns the slots that a split gives to the new shard.
func ChildSlots(s *statev1.Split) Slots { return machine.ChildSlots(s) }

// Findings has the findings about one step.
type Findings = judge.Findings

// Outcome says whether a step was fine.
type Outcome = judge.Outcome
