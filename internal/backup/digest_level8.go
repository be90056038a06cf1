package backup

import (
	"slices"

	"google.golang.org/protobuf/proto"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// The digest in a manifest comes from the command that took the backup, which may be older than its cluster. A command encodes the
// fields that it does not know after all others. That changes no byte if later fields have higher numbers, which .ci/compatible demands.
//
// RuleDeadline is the one exception: feature level 9 added the fields 40 and 41 to it, and release 5a22e39 knows 520 and 521.

// atLevel8 returns an identifier that encodes as it does in release 5a22e39. It returns i itself if that is no other encoding.
func (i *identifier) atLevel8() (*identifier, error) {
	if !slices.ContainsFunc(i.head.GetRules().GetDeadlines(), reorderedAtLevel8) {
		return i, nil
	}
	head := proto.CloneOf(i.head)
	for _, d := range head.Rules.Deadlines {
		later, err := proto.MarshalOptions{Deterministic: true}.Marshal(&statev1.RuleDeadline{
			Happened: d.Happened, Earlier: d.Earlier, CountsFrom: d.CountsFrom, InGap: d.InGap, Repeats: d.Repeats, Unordered: d.Unordered,
		})
		if err != nil {
			return nil, err
		}
		d.Happened, d.Earlier = 0, nil
		d.CountsFrom, d.InGap, d.Repeats, d.Unordered = 0, false, false, false
		d.ProtoReflect().SetUnknown(later)
	}
	records := slices.Clone(i.records)
	records[0] = &statev1.Record{Kind: &statev1.Record_Instance{Instance: head}}
	return &identifier{head: head, records: records}, nil
}

// reorderedAtLevel8 reports whether release 5a22e39 encodes the fields of a deadline in another order.
func reorderedAtLevel8(d *statev1.RuleDeadline) bool {
	hasLater := d.GetHappened() != 0 || len(d.GetEarlier()) > 0
	hasHigher := d.GetReportedBy() != 0 || d.GetUnreported()
	return hasLater && hasHigher
}

// anyTally is the tally of a backup that any release may have taken.
type anyTally struct {
	tally
	// level8 is the digest as release 5a22e39 computes it.
	level8 Digest
}

func (t *anyTally) add(i *identifier) error {
	var one tally
	if err := one.add(i); err != nil {
		return err
	}
	t.instances += one.instances
	t.digest.Add(one.digest)
	old, err := i.atLevel8()
	if err != nil {
		return err
	}
	digest := one.digest
	if old != i {
		digest, err = old.digest()
	}
	t.level8.Add(digest)
	return err
}

// fits reports whether a manifest describes the identifiers that were added.
func (t *anyTally) fits(m *Manifest) bool {
	return t.instances == m.Instances && (t.digest == m.Digest || t.level8 == m.Digest)
}
