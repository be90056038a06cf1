package fsm

import (
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/callers"
	"github.com/spexio/spex/fsm/refusal"
	"github.com/spexio/spex/fsm/reports"
	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/fsm/settings"
	"github.com/spexio/spex/fsm/snapshot"
	"github.com/spexio/spex/fsm/stage"
	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// FeatureLevel is the newest level of entries that this build can apply. A
// leader proposes nothing above the level that the catalog allows.
const FeatureLevel = feature.Newest

// The first feature level with each of these features. Package internal/feature has all levels, and says what they mean.
const (
	LevelAnswers = feature.Answers // answers for transitions that a model has without a review
	LevelBehind  = feature.Behind  // steps that name the request of the step before them
	LevelCallers = feature.Callers // tokens and the audit log
	LevelNotes   = feature.Notes   // notes in the catalog
	LevelRestore = feature.Restore // the restore of backups
	LevelLookup  = feature.Lookup  // steps that are looked up in their specification
	LevelErasure = feature.Erasure // erasure
	LevelRules   = feature.Rules   // data, rules and observations
	LevelDisk    = feature.Disk    // checkpoints in place of full snapshots
	LevelSplit   = feature.Split   // splits
	LevelZones   = feature.Zones   // zones and auto_split
)

// Error is a refusal or failure with a machine-readable reason; see package refusal.
type Error = refusal.Error

// Errorf returns an Error with a formatted message. It marks the request as not applied.
func Errorf(reason typesv1.Reason, format string, args ...any) *Error {
	return refusal.Errorf(reason, format, args...)
}

// ReasonOf returns the reason of the first *Error in err's chain, and REASON_UNSPECIFIED when there is none.
func ReasonOf(err error) typesv1.Reason { return refusal.ReasonOf(err) }

// ErrorFromDetail is the inverse of Error.Detail. It returns nil for nil.
func ErrorFromDetail(d *typesv1.ErrorDetail) *Error { return refusal.FromDetail(d) }

// MaxUploadBytes bounds one payload that is sent in chunks, and MaxChunkBytes one chunk.
const MaxUploadBytes, MaxChunkBytes = stage.MaxUploadBytes, stage.MaxChunkBytes

// NewPayload wraps a message for a command; see stage.NewPayload.
func NewPayload(m proto.Message) (*statev1.Payload, []*statev1.StageChunk, error) {
	return stage.NewPayload(m)
}

// ErrSnapshot is wrapped by every error about the content of a snapshot.
var ErrSnapshot = snapshot.ErrDamaged

// The bounds and the defaults of Settings.
const (
	DedupeWindow                           = settings.DedupeWindow
	MinRequestWindow, MaxRequestWindow     = settings.MinRequestWindow, settings.MaxRequestWindow
	DefaultReportRetention                 = settings.DefaultReportRetention
	MinReportRetention, MaxReportRetention = settings.MinReportRetention, settings.MaxReportRetention
	DefaultTombstones                      = settings.DefaultTombstones
	MinTombstones, MaxTombstones           = settings.MinTombstones, settings.MaxTombstones
	DefaultSpecVersions                    = settings.DefaultSpecVersions
	MinSpecVersions, MaxSpecVersions       = settings.MinSpecVersions, settings.MaxSpecVersions
	MaxSpecificationVersions               = settings.MaxSpecificationVersions
)

// Settings are what an operator may change while the cluster runs.
type Settings = settings.Settings

// SettingsOf is the inverse of Settings.Proto.
func SettingsOf(s *statev1.Settings) Settings { return settings.Of(s) }

// ReportFilter selects reports. The zero value selects all.
type ReportFilter = reports.Filter

// ReportPage is the result of Reports.
type ReportPage = reports.Page

// ReportGap names reports that were dropped.
type ReportGap = reports.Gap

// Change records who changed something in the catalog.
type Change = callers.Change

const (
	// MinRemembered is the number of request ids of an identifier that are remembered however old they are.
	MinRemembered = requests.MinRemembered
	// MaxRemembered bounds the memory for one busy identifier. If the id of a request carries a time that is not
	// later than that of a forgotten id, the shard answers OUTCOME_UNKNOWN. So a very late retry with such an id
	// may fail because of this bound, but the shard never applies it twice. Ids from fast clocks count one by one. A very late retry whose id carries no
	// time counts as a new request.
	MaxRemembered = requests.MaxRemembered
)
