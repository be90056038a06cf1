package catalog

import (
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spexio/spex/fsm/internal/segments"
	"github.com/spexio/spex/internal/auth"
	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// MaxChanges is how many changes the catalog keeps a record of.
const MaxChanges = 10_000

// maxChangeDetail bounds the text of a record.
const maxChangeDetail = 512

// Change records who changed something in the catalog. The record outlives what it is about. Its texts are
// part of the state: another text needs a new feature level.
type Change struct {
	Time                       time.Time
	Principal, Address         string
	Action                     string
	Namespace, Subject, Detail string
}

// Proto returns the form of a change in snapshots.
func (c Change) Proto() *statev1.Change {
	return &statev1.Change{
		Time: c.Time.UnixNano(), Principal: c.Principal, Address: c.Address, Action: c.Action, Namespace: c.Namespace, Subject: c.Subject, Detail: c.Detail,
	}
}

// changeOf is the inverse of Proto.
func changeOf(c *statev1.Change) Change {
	return Change{
		Time: time.Unix(0, c.GetTime()), Principal: c.GetPrincipal(), Address: c.GetAddress(), Action: c.GetAction(),
		Namespace: c.GetNamespace(), Subject: c.GetSubject(), Detail: c.GetDetail(),
	}
}

// auditLog has the newest changes, the oldest first. A copy of it does not change.
type auditLog struct{ list segments.ChunkList[Change] }

// Add appends a change, and drops the oldest one if there are more than MaxChanges.
func (l *auditLog) Add(c Change) {
	if l.list.Len() >= MaxChanges {
		l.list.DropFirst()
	}
	l.list.Append(c)
}

// Newest lists the newest changes, newest first, for which wanted returns true. more is set if there are
// others.
func (l *auditLog) Newest(limit int, wanted func(*Change) bool) (list []Change, more bool) {
	for _, change := range l.list.Backward() {
		if !wanted(change) {
			continue
		}
		if len(list) == limit {
			return list, true
		}
		list = append(list, *change)
	}
	return list, false
}

// Each calls f for all changes, the oldest first, until f returns an error.
func (l *auditLog) Each(f func(Change) error) error {
	for i := range l.list.Len() {
		if err := f(*l.list.At(i)); err != nil {
			return err
		}
	}
	return nil
}

// RewriteReasons replaces the reasons that people gave for their reviews in a namespace.
func (l *auditLog) RewriteReasons(namespace string, rewrite func(string) string) {
	for i := range l.list.Len() {
		c := *l.list.At(i)
		head, reason, ok := strings.Cut(c.Detail, ": ")
		if !ok || c.Namespace != namespace {
			continue
		}
		if next := rewrite(reason); next != reason {
			c.Detail = head + ": " + next
			l.list.Set(i, c)
		}
	}
}

// changeDone is the effect of a command, as far as its record needs it.
type changeDone struct {
	Version        uint64
	Added, Removed int
	// NodeName is the name of the node that the command is about.
	NodeName string
}

// describeChange returns the record of a command that changed the catalog, without its time. It returns false for a
// command that is not recorded, such as one that a node sent by itself.
func describeChange(cmd *statev1.Command, done changeDone) (Change, bool) {
	who := cmd.GetPrincipal()
	c := Change{Principal: who, Address: cmd.GetAddress()}
	if who == "" || strings.HasPrefix(who, "node/") || strings.HasPrefix(who, "spex/") || !c.describe(cmd, done) {
		return Change{}, false
	}
	if len(c.Detail) > maxChangeDetail {
		end := maxChangeDetail
		for !utf8.RuneStart(c.Detail[end]) {
			end--
		}
		c.Detail = c.Detail[:end]
	}
	return c, true
}

func (c *Change) describe(cmd *statev1.Command, done changeDone) bool {
	about := func(action, namespace, subject, detail string, args ...any) bool {
		c.Action, c.Namespace, c.Subject, c.Detail = action, namespace, subject, fmt.Sprintf(detail, args...)
		return true
	}
	ofModel := func(action string, key *statev1.SpecKey, detail string, args ...any) bool {
		return about(action, key.GetNamespace(), key.GetName(), "version %d"+detail, append([]any{key.GetVersion()}, args...)...)
	}
	switch kind := cmd.GetKind().(type) {
	case *statev1.Command_IntroduceSpecification:
		return about("specification applied", kind.IntroduceSpecification.GetNamespace(), kind.IntroduceSpecification.GetName(), "version %d", done.Version)
	case *statev1.Command_DeleteSpecification:
		return about("specification deleted", kind.DeleteSpecification.GetNamespace(), kind.DeleteSpecification.GetName(), "version %d", done.Version)
	case *statev1.Command_ImportModel:
		return about("model imported", kind.ImportModel.GetNamespace(), kind.ImportModel.GetSpec(), "%d transitions added, %d removed", done.Added, done.Removed)
	case *statev1.Command_ChangeModelMode:
		if kind.ChangeModelMode.GetMode() == typesv1.ModelMode_MODEL_MODE_SEALING {
			return ofModel("model sealed", kind.ChangeModelMode.GetSpec(), "")
		}
		return ofModel("model learns", kind.ChangeModelMode.GetSpec(), "")
	case *statev1.Command_AcceptDeviations:
		a := kind.AcceptDeviations
		return ofModel("deviations accepted", a.GetSpec(), ", %d transitions, for %s: %s", len(a.GetTransitions()), a.GetOwner(), a.GetReason())
	case *statev1.Command_RejectDeviations:
		r := kind.RejectDeviations
		return ofModel("deviations rejected", r.GetSpec(), ", %d transitions, for %s: %s", len(r.GetTransitions()), r.GetOwner(), r.GetReason())
	case *statev1.Command_MarkDeviations:
		return c.describeMark(kind.MarkDeviations)
	case *statev1.Command_Erase:
		return about("instances erased", kind.Erase.GetNamespace(), "", "erasure=%d identifiers=%d", done.Version, len(kind.Erase.GetInstances()))
	case *statev1.Command_BeginMigration:
		return ofModel("migration begun", kind.BeginMigration, "")
	case *statev1.Command_ChangeSettings:
		return about("settings changed", "", "", "%s", settingsText(kind.ChangeSettings))
	case *statev1.Command_SetNodeState:
		state := strings.ToLower(strings.TrimPrefix(kind.SetNodeState.GetState().String(), "NODE_STATE_"))
		return about("node "+state, "", kind.SetNodeState.GetNode(), "%s", done.NodeName)
	case *statev1.Command_SetPlacement:
		return about("placement changed", "", "", "%s", placementText(kind.SetPlacement))
	case *statev1.Command_SetShards:
		return about("shards changed", "", "", "shards=%d", kind.SetShards.GetShards())
	case *statev1.Command_RaiseFeatureLevel:
		level := kind.RaiseFeatureLevel.GetLevel()
		return level >= feature.Upgrades && about("upgrade finished", "", "", "feature_level=%d", level)
	case *statev1.Command_BeginRestore:
		return about("restore begun", "", "", "of the backup %x", kind.BeginRestore.GetBackup())
	case *statev1.Command_EndRestore:
		if kind.EndRestore.GetCancel() {
			return about("restore cancelled", "", "", "")
		}
		return about("restore completed", "", "", "")
	case *statev1.Command_PutToken:
		t := kind.PutToken.GetToken()
		return about("token created", "", t.GetId(), "%s: %s", t.GetName(), auth.FormatGrants(t.GetGrants()))
	case *statev1.Command_RevokeToken:
		return about("token revoked", "", kind.RevokeToken.GetId(), "")
	}
	return false
}

func settingsText(s *statev1.ChangeSettings) string {
	var parts []string
	for _, f := range []struct {
		name  string
		value *uint64
	}{{"report_retention", s.ReportRetention}, {"tombstones", s.Tombstones}, {"spec_versions", s.SpecVersions}} {
		if f.value != nil {
			parts = append(parts, fmt.Sprintf("%s=%d", f.name, *f.value))
		}
	}
	if s.RequestWindowNanos != nil {
		parts = append(parts, fmt.Sprintf("request_window=%s", time.Duration(*s.RequestWindowNanos)))
	}
	if s.SettleTimeNanos != nil {
		parts = append(parts, fmt.Sprintf("settle_time=%s", time.Duration(*s.SettleTimeNanos)))
	}
	if s.TraceUrl != nil {
		parts = append(parts, "trace_url="+*s.TraceUrl)
	}
	if s.AutoSplit != nil {
		parts = append(parts, fmt.Sprintf("auto_split=%t", *s.AutoSplit))
	}
	return strings.Join(parts, " ")
}

func placementText(s *statev1.SetPlacement) string {
	var parts []string
	if s.Paused != nil {
		parts = append(parts, fmt.Sprintf("paused=%t", *s.Paused))
	}
	if s.DeadAfterNanos != nil {
		parts = append(parts, fmt.Sprintf("dead_after=%s", time.Duration(*s.DeadAfterNanos)))
	}
	if s.Replicas != nil {
		parts = append(parts, fmt.Sprintf("replicas=%d", *s.Replicas))
	}
	return strings.Join(parts, " ")
}

// describeMark describes decisions that differ only in their deviations. The subject is empty if these are of several specifications.
func (c *Change) describeMark(m *statev1.MarkDeviations) bool {
	const named = 5
	all := m.GetDecisions()
	d := all[0]
	c.Action, c.Namespace, c.Subject = "deviation marked "+d.GetState(), d.GetNamespace(), d.GetSpec()
	if m.GetAssign() {
		c.Action = "deviation assigned"
	}
	for i, other := range all {
		if other.GetSpec() != d.GetSpec() {
			c.Subject = ""
		}
		if i < named {
			c.Detail += " " + other.GetId()
		}
	}
	if c.Detail = c.Detail[1:]; len(all) > named {
		c.Detail += fmt.Sprintf(" and %d more", len(all)-named)
	}
	if d.GetRelease() != "" {
		c.Detail += ", in release " + d.GetRelease()
	}
	if d.GetUntil() != 0 {
		c.Detail += ", until " + time.Unix(0, d.GetUntil()).UTC().Format(time.RFC3339)
	}
	if d.GetOwner() != "" {
		c.Detail += ", for " + d.GetOwner()
	}
	if d.GetNote() != "" {
		c.Detail += ": " + d.GetNote()
	}
	return true
}
