package fsm

import (
	"fmt"
	"slices"
	"time"

	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Cluster has the identity and the settings of the cluster.
type Cluster struct {
	ID, Name                       string
	Shards, Replicas, FeatureLevel uint32
	// In Settings, 0 stands for the default value.
	Settings Settings
}

// Cluster returns the cluster's identity; its ID is empty before FormCluster.
func (c *Catalog) Cluster() Cluster {
	c.machine.mu.RLock()
	defer c.machine.mu.RUnlock()
	return Cluster{ID: c.clusterID, Name: c.clusterName, Shards: c.shards, Replicas: c.replicas, FeatureLevel: c.featureLevel, Settings: c.settings}
}

// ShardOf returns the shard that a slot belongs to, and 0 before FormCluster.
func (c *Catalog) ShardOf(slot int) uint32 {
	c.machine.mu.RLock()
	defer c.machine.mu.RUnlock()
	if slot < 0 || slot >= len(c.shardOf) {
		return 0
	}
	return c.shardOf[slot]
}

// Node returns a node by its id. The caller must not change the message.
func (c *Catalog) Node(id string) (*statev1.Node, bool) {
	c.machine.mu.RLock()
	defer c.machine.mu.RUnlock()
	return c.nodes.Get(&statev1.Node{Id: id})
}

// Nodes lists the nodes by id. The caller must not change the messages.
func (c *Catalog) Nodes() []*statev1.Node {
	c.machine.mu.RLock()
	defer c.machine.mu.RUnlock()
	return c.nodes.Items()
}

// Placements lists the placement of every shard, from shard 1. The caller must not change the slice or the
// messages.
func (c *Catalog) Placements() []*statev1.ShardPlacement {
	c.machine.mu.RLock()
	defer c.machine.mu.RUnlock()
	return c.placements
}

// Placement returns the placement of a shard, and nil when there is no such shard. The child of a split that is under
// way is not formed yet, and has the replicas of its parent.
func (c *Catalog) Placement(shard uint32) *statev1.ShardPlacement {
	c.machine.mu.RLock()
	defer c.machine.mu.RUnlock()
	if s := c.splitting; s != nil && s.GetChild() == shard {
		return &statev1.ShardPlacement{Shard: shard, Replicas: c.placements[s.GetParent()-1].GetReplicas()}
	}
	if shard == 0 || int(shard) > len(c.placements) {
		return nil
	}
	return c.placements[shard-1]
}

// SpecView is one version of a specification with its model.
type SpecView struct {
	Key        SpecKey
	Definition *typesv1.Specification
	AppliedAt  time.Time
	Model      ModelStatus
}

// ModelStatus describes a model without its content.
type ModelStatus struct {
	Key          SpecKey
	Mode         typesv1.ModelMode
	ModeRevision uint64
	Version      uint64
	Transitions  int
	// Deviations counts the distinct deviations that are not reviewed.
	Deviations int
	// Accepted counts the accepted transitions.
	Accepted int
	// NextExpiry is when the next acceptance ends; zero means that no acceptance ends.
	NextExpiry time.Time
	// SealDeadline is zero unless the model is being sealed.
	SealDeadline time.Time
	// Retiring is set once the catalog retires the version, and stays set. DroppedBy lists the shards that have
	// dropped the version, sorted.
	Retiring  bool
	DroppedBy []uint32
	// Acknowledged lists the shards that have logged the mode revision, sorted.
	Acknowledged []uint32
}

// DroppedByShard reports whether a shard has dropped a version that is being retired.
func (m *ModelStatus) DroppedByShard(shard uint32) bool {
	_, found := slices.BinarySearch(m.DroppedBy, shard)
	return found
}

func (m *versionModel) status() ModelStatus {
	st := ModelStatus{
		Key: m.key, Mode: m.mode, ModeRevision: m.revision, Version: m.version,
		Transitions: m.content.Len(), Deviations: m.unreviewed, Accepted: m.accepted, Acknowledged: m.acknowledged,
		Retiring: m.retiring, DroppedBy: m.droppedBy,
	}
	if m.sealDeadline != 0 {
		st.SealDeadline = time.Unix(0, m.sealDeadline)
	}
	if m.nextExpiry != 0 {
		st.NextExpiry = time.Unix(0, m.nextExpiry)
	}
	return st
}

func (c *Catalog) specView(v *specVersion) SpecView {
	view := SpecView{Key: v.key, Definition: v.definition, AppliedAt: time.Unix(0, v.appliedAt)}
	if m, ok := c.models.Get(&versionModel{key: v.key}); ok {
		view.Model = m.status()
	}
	return view
}

// Spec returns a version of a specification, even if the specification was deleted. Version 0 means the newest
// version; Spec then finds nothing if the specification was deleted.
func (c *Catalog) Spec(namespace, name string, version uint64) (SpecView, bool) {
	c.machine.mu.RLock()
	defer c.machine.mu.RUnlock()
	if version != 0 {
		if v, ok := c.specs.Get(&specVersion{key: SpecKey{namespace, name, version}}); ok {
			return c.specView(v), true
		}
		return SpecView{}, false
	}
	if v := c.latest(namespace, name); v != nil && !v.deleted {
		return c.specView(v), true
	}
	return SpecView{}, false
}

// SameVersion returns the version of a specification that has the given definition: introducing the definition
// would restore this version, unless new instances get it already.
func (c *Catalog) SameVersion(namespace string, def *typesv1.Specification) (version uint64, ok bool) {
	c.machine.mu.RLock()
	defer c.machine.mu.RUnlock()
	all := c.versions(namespace, def.GetName())
	first := firstOf(all)
	for _, v := range all {
		if v.key.Version >= first && equalBytes(v.definition, def) {
			return v.key.Version, true
		}
	}
	return 0, false
}

// Deleted reports whether a version of a specification was deleted.
func (c *Catalog) Deleted(key SpecKey) bool {
	c.machine.mu.RLock()
	defer c.machine.mu.RUnlock()
	v, ok := c.specs.Get(&specVersion{key: key})
	return ok && v.deleted
}

// FirstVersion returns the first version that the specification got after it was last deleted, or key.Version if
// that is lower.
func (c *Catalog) FirstVersion(key SpecKey) uint64 {
	c.machine.mu.RLock()
	defer c.machine.mu.RUnlock()
	return c.firstVersion(key)
}

// NoSpec returns the error for a version that does not exist or, if version is 0, for a specification that does
// not exist.
func NoSpec(namespace, name string, version uint64) *Error {
	if version != 0 {
		return Errorf(typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND, "there is no version %d of the specification %q in the namespace %q", version, name, namespace)
	}
	return Errorf(typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND, "there is no specification %q in the namespace %q: apply it first", name, namespace)
}

// VersionForNew returns the version of a specification that a new instance gets: the requested version, or the
// newest if version is 0 or one of the two belongs to a rollout.
// If no new instance may begin with that version, refused says why. Even then the caller
// must send the request, with refused, to the shard: if the shard has applied the request before, it returns the
// first answer.
func (c *Catalog) VersionForNew(namespace, name string, version uint64) (v uint64, refused string) {
	newest, ok := c.Spec(namespace, name, 0)
	if !ok {
		return version, NoSpec(namespace, name, 0).Message
	}
	if version == 0 {
		return newest.Key.Version, ""
	}
	switch asked, ok := c.Spec(namespace, name, version); {
	case !ok:
		return version, NoSpec(namespace, name, version).Message
	case newest.Definition.GetRollout() != nil, asked.Definition.GetRollout() != nil:
		// A program asks for the version that it got when it started, before a rollout or during one that has ended.
		return newest.Key.Version, ""
	case asked.Model.Retiring:
		return version, fmt.Sprintf("version %d of the specification %q is being retired: use a newer one", version, name)
	}
	return version, ""
}

// Specs lists the newest version of each specification of a namespace, in the order of their names. It leaves
// out deleted specifications.
func (c *Catalog) Specs(namespace string) []SpecView {
	c.machine.mu.RLock()
	defer c.machine.mu.RUnlock()
	var list []SpecView
	var last string
	c.specs.Ascend(&specVersion{key: SpecKey{Namespace: namespace}}, func(v *specVersion) bool {
		if v.key.Namespace != namespace {
			return false
		}
		if v.key.Name == last {
			return true
		}
		last = v.key.Name
		if v = c.latest(namespace, last); !v.deleted {
			list = append(list, c.specView(v))
		}
		return true
	})
	return list
}

// Models lists the state of every model, in the order of their keys.
func (c *Catalog) Models() []ModelStatus {
	c.machine.mu.RLock()
	defer c.machine.mu.RUnlock()
	list := make([]ModelStatus, 0, c.models.Len())
	c.models.Scan(func(m *versionModel) bool {
		list = append(list, m.status())
		return true
	})
	return list
}

// Model returns the state of one model.
func (c *Catalog) Model(key SpecKey) (ModelStatus, bool) {
	c.machine.mu.RLock()
	defer c.machine.mu.RUnlock()
	m, ok := c.models.Get(&versionModel{key: key})
	if !ok {
		return ModelStatus{}, false
	}
	return m.status(), true
}

// ModelContent returns the content with which a shard updates its copy of a model, and the status of the model. from
// is the version of the copy. The content has the transitions that the model has gained since that version. If the
// model has also lost a transition since then, the content has all transitions.
func (c *Catalog) ModelContent(key SpecKey, from uint64) (*statev1.ModelContent, ModelStatus, bool) {
	c.machine.mu.RLock()
	defer c.machine.mu.RUnlock()
	m, ok := c.models.Get(&versionModel{key: key})
	if !ok {
		return nil, ModelStatus{}, false
	}
	complete := from < m.shrunk
	if complete {
		from = 0
	}
	content := &statev1.ModelContent{Version: m.version, FromVersion: from, Transitions: m.content.Between(from, m.version), Complete: complete}
	if c.featureLevel >= LevelLookup {
		content.Accepted = m.acceptances()
	}
	return content, m.status(), true
}

// ModelTransitions lists the transitions of a model in order.
func (c *Catalog) ModelTransitions(key SpecKey) ([]model.Transition, ModelStatus, bool) {
	c.machine.mu.RLock()
	defer c.machine.mu.RUnlock()
	m, ok := c.models.Get(&versionModel{key: key})
	if !ok {
		return nil, ModelStatus{}, false
	}
	return m.content.Through(m.version), m.status(), true
}

// Namespaces lists the namespaces that have a specification, in order. A deleted specification counts until it is forgotten.
func (c *Catalog) Namespaces() (list []string) {
	c.machine.mu.RLock()
	defer c.machine.mu.RUnlock()
	c.specs.Scan(func(v *specVersion) bool {
		list = append(list, v.key.Namespace)
		return true
	})
	return slices.Compact(list)
}
