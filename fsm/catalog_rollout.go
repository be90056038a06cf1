package fsm

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// LackedRollout is for Spex's own use. It returns the ended rollout that a shard has yet to get with the version, or nil: the rollout
// that the version has ended or, for a bridge, that its old version has ended. Only Key need be set for a version that the shard lacks.
func (s SpecStatus) LackedRollout(c *Catalog) *statev1.EndedRollout {
	return endedRolloutAfter(c, s.Key, s.rolloutBegan)
}

// endedRolloutAfter returns the ended rollout that belongs to a version, if it began after a time, and else nil. That is the rollout
// which the version has ended or, for the version of a rollout, the one which its old version has ended.
func endedRolloutAfter(c *Catalog, key SpecKey, after int64) *statev1.EndedRollout {
	c.machine.mu.RLock()
	defer c.machine.mu.RUnlock()
	all := c.versions(key.Namespace, key.Name)
	at := slices.IndexFunc(all, func(v *specVersion) bool { return v.key == key })
	if at < 0 || c.featureLevel < feature.RolloutEnd {
		return nil
	}
	all = all[at:]
	all = all[len(leadingBridges(all)):]
	if len(all) == 0 {
		return nil
	}
	end, bridges := all[0], leadingBridges(all[1:])
	if len(bridges) == 0 {
		return nil
	}
	began := bridges[len(bridges)-1].appliedAt
	if began <= after || !end.ends(bridges[0]) {
		return nil
	}
	bridge := proto.CloneOf(bridges[0].definition)
	bridge.Rollout = &typesv1.Rollout{FromVersion: bridge.Rollout.FromVersion}
	return &statev1.EndedRollout{Bridge: bridge, Began: began, Ended: end.appliedAt}
}

// leadingBridges returns the first versions of a list, as far as they belong to one rollout. A corrected rollout has several.
func leadingBridges(list []*specVersion) []*specVersion {
	for i, v := range list {
		r := v.definition.GetRollout()
		if r == nil || v.deleted || r.FromVersion != list[0].definition.Rollout.FromVersion {
			return list[:i]
		}
	}
	return list
}

// ends reports whether a version is the old or the new one of a bridge.
func (v *specVersion) ends(bridge *specVersion) bool {
	r := bridge.definition.GetRollout()
	return slices.ContainsFunc([][]byte{r.GetFrom(), r.GetTo()}, func(encoded []byte) bool {
		def := &typesv1.Specification{}
		err := proto.Unmarshal(encoded, def)
		return err == nil && proto.Equal(def, v.definition)
	})
}
