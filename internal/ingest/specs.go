package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/ingest/mapping"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	// specsFresh is how old the specifications may be by which a record is read.
	specsFresh = time.Second
	// specsShare makes that longer if fetching is slow or hangs, so that it takes at most one part in so many of the time.
	specsShare = 20
)

// specs keeps the Mapper of a run up to date with the specifications, which say how values are read and what checks need. It asks when a
// record comes, so a quiet source costs nothing. It is for one goroutine at a time.
type specs struct {
	cluster Cluster
	mapping *mapping.Mapping
	log     *slog.Logger
	// declare is Mapper.Declare.
	declare func(name string, def *typesv1.Specification) (misfits []string)
	// known has what was declared last, and said what is in the log.
	known map[string]*typesv1.Specification
	said  map[string]bool
	// versions has the newest version of each specification that the last fetch could read.
	versions map[string]uint64
	// due is when to ask again. It is zero if the records are steps already.
	due time.Time
}

// use declares a specification, and logs how the mapping does not fit it.
func (s *specs) use(name string, def *typesv1.Specification) {
	for _, misfit := range s.declare(name, def) {
		s.warn(misfit)
	}
}

func (s *specs) warn(text string) {
	if !s.said[text] {
		s.said[text] = true
		s.log.Warn(text)
	}
}

// fetch gets the newest version of each specification. One that fails stays as it was.
func (s *specs) fetch(ctx context.Context) (failure error) {
	began := time.Now()
	s.versions = map[string]uint64{}
	for _, name := range s.mapping.Specs() {
		def, version, err := s.cluster.GetSpecification(ctx, name, 0)
		if err == nil {
			s.versions[name] = version
		}
		switch {
		case errors.Is(err, client.ErrPermissionDenied):
			s.warn(fmt.Sprintf("the token may not read the specification %s, so the mapping is not compared with it, and values are not "+
				"converted to its types: rules may be unchecked. %s", name, messageOf(err)))
		case err != nil:
			failure = cmp.Or(failure, err)
		case !proto.Equal(def, s.known[name]): // another cluster may have the same number for another version
			s.known[name] = def
			s.use(name, def)
		}
	}
	if len(s.mapping.Steps) > 0 {
		s.due = time.Now().Add(max(specsFresh, specsShare*time.Since(began)))
	}
	return failure
}

// refresh fetches the specifications if that is due.
func (s *specs) refresh(ctx context.Context) {
	if s.due.IsZero() || time.Until(s.due) > 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, specsFresh)
	defer cancel()
	_ = s.fetch(ctx) // the lanes report outages, and a specification that is gone
}
