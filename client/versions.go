package client

import (
	"context"
	"errors"
	"maps"
	"sync"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// versions remembers which version of each specification a manager has applied. With a learned model,
// the manager begins its instances in that version, whatever other programs apply meanwhile. versions also
// remembers specifications that no server has accepted yet. It is safe for concurrent use.
type versions struct {
	mu      sync.Mutex // guards the fields below
	applied map[string]uint64
	// open has the specifications that must still be applied, and accepted the others, by name.
	open, accepted map[string]*typesv1.Specification

	// applying holds an element while a goroutine applies a specification from open. Meanwhile, other
	// goroutines that need a specification from open wait.
	applying chan struct{}
}

// noteApplied records the version in which a specification was applied, or that it must still
// be applied.
func (v *versions) noteApplied(s *typesv1.Specification, resp *spexv1.ApplySpecificationResponse, err error) {
	var e *Error
	// A program that may not apply its specification, or whose cluster cannot take it, goes on with that of the cluster.
	if errors.As(err, &e) && needsRetry(err) && !e.Is(ErrPermissionDenied) && !e.Is(ErrFeatureLevel) && !e.Is(ErrInternal) {
		v.applyLater(s)
	}
	if err != nil {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.initLocked()
	v.applied[s.GetName()], v.accepted[s.GetName()] = resp.GetVersion(), s
	if resp.GetMove() != nil { // the instances follow the newest version, whoever applies it
		delete(v.applied, s.GetName())
	}
	delete(v.open, s.GetName())
}

// applyLater records a specification that must be applied before its next instance begins.
func (v *versions) applyLater(s *typesv1.Specification) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.initLocked()
	delete(v.accepted, s.GetName())
	delete(v.applied, s.GetName())
	v.open[s.GetName()] = s
}

// applyAgain is applyLater for all specifications that were applied: the backup of a new cluster may be older.
func (v *versions) applyAgain() {
	v.mu.Lock()
	defer v.mu.Unlock()
	maps.Copy(v.open, v.accepted)
	clear(v.accepted)
	clear(v.applied)
}

// noteDeleted keeps applyAgain from bringing back a specification that the program has deleted.
func (v *versions) noteDeleted(name string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.accepted, name)
	delete(v.open, name)
}

func (v *versions) initLocked() {
	if v.applied == nil {
		v.applied, v.applying = map[string]uint64{}, make(chan struct{}, 1)
		v.open, v.accepted = map[string]*typesv1.Specification{}, map[string]*typesv1.Specification{}
	}
}

// pin sets the version of a new instance to the applied one, unless the call names a version.
// pinned reports whether pin has set it.
func (v *versions) pin(spec string, version *uint64, pinned *bool) {
	if *version != 0 {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	*version = v.applied[spec]
	*pinned = *version != 0
}

// applyOpen applies the specification of a new instance if no server has accepted it yet.
func (v *versions) applyOpen(ctx context.Context, spec string, apply func(context.Context, *typesv1.Specification) (*spexv1.ApplySpecificationResponse, error)) error {
	open := func() *typesv1.Specification {
		v.mu.Lock()
		defer v.mu.Unlock()
		return v.open[spec]
	}
	if open() == nil {
		return nil
	}
	select {
	case v.applying <- struct{}{}:
		defer func() { <-v.applying }()
	case <-ctx.Done():
		return GivenUp(ctx.Err(), true)
	}
	s := open()
	if s == nil {
		return nil
	}
	_, err := apply(ctx, s)
	return err
}

// callWithVersion sends the call that begins an instance, with the version of the specification
// that the manager has applied. When the cluster has retired or deleted that version, the instance
// begins in the newest version that the cluster has.
func (v *versions) callWithVersion(spec string, version *uint64, pinned *bool, call func() (*spexv1.StepResponse, error)) (*spexv1.StepResponse, error) {
	v.pin(spec, version, pinned)
	resp, err := call()
	var e *Error
	if !*pinned || !errors.As(err, &e) || e.Reason != typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND || !e.NotApplied {
		return resp, err
	}
	v.mu.Lock()
	if v.applied[spec] == *version {
		delete(v.applied, spec)
	}
	v.mu.Unlock()
	*version, *pinned = 0, false
	return call()
}
