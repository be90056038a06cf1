package webhook

import (
	"context"
	"log/slog"
	"time"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// note is the name under which the catalog keeps the state of the sender.
	note = "notifications"
	// leaderCheck is how often a node looks whether it leads the catalog, if no entry of the catalog makes it look.
	leaderCheck = time.Second
)

// Cluster is the cluster that a Sender tells about. cluster.Node implements it.
type Cluster interface {
	ClusterID() string
	// LeadsCatalog reports whether this node is the one that sends.
	LeadsCatalog() bool
	// CatalogChanged returns a channel that is closed after the next entry of the catalog.
	CatalogChanged() <-chan struct{}
	// Note and KeepNote read and write what the next leader of the catalog needs.
	Note(name string) []byte
	KeepNote(ctx context.Context, name string, value []byte) error
	Watch(ctx context.Context, req *spexv1.WatchRequest, send func(*spexv1.WatchResponse) error) error
	// Blank reports whether the cluster has had nothing to report so far.
	Blank() bool
	ListNamespaces(context.Context, *spexv1.ListNamespacesRequest) (*spexv1.ListNamespacesResponse, error)
	ListDeviations(context.Context, *spexv1.ListDeviationsRequest) (*spexv1.ListDeviationsResponse, error)
	Diagnose(context.Context, *spexv1.DiagnoseRequest) (*spexv1.DiagnoseResponse, error)
}

// Identity says who sends.
type Identity struct{ ClusterName, NodeName string }

// Sender tells the receiver of one node. Create one with New, and run it with Run.
type Sender struct {
	cfg      Config
	who      Identity
	log      *slog.Logger
	receiver *receiver
	status   status
	// sawBlank is set if the cluster was blank when this node led it, until a cursor is kept. It belongs to Run.
	sawBlank bool
}

// New returns a Sender, and nil if cfg names no receiver. The methods of a nil Sender do nothing.
func New(cfg Config, who Identity, log *slog.Logger) *Sender {
	if cfg.URL == "" {
		return nil
	}
	return &Sender{cfg: cfg, who: who, log: log.With("receiver", cfg.host()), receiver: newReceiver(cfg)}
}

// Run sends while this node leads the catalog, until ctx ends.
func (s *Sender) Run(ctx context.Context, c Cluster) {
	if s == nil {
		return
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		changed := c.CatalogChanged()
		if c.LeadsCatalog() {
			err := s.lead(ctx, c)
			s.status.resign()
			if err != nil && ctx.Err() == nil {
				s.log.Warn("notifications were interrupted; the node that leads the catalog continues", "error", err)
			}
			changed = nil // no hurry after an error
		}
		timer.Reset(leaderCheck)
		select {
		case <-changed:
		case <-timer.C:
		case <-ctx.Done():
			return
		}
	}
}

// Status returns what the node knows about its messages, and nil without a receiver.
func (s *Sender) Status() *typesv1.Notifications {
	if s == nil {
		return nil
	}
	return s.status.message(s.cfg.host())
}

// Test sends a test message to the receiver. It returns the host of the receiver, "" if there is none. Of several
// addresses, each must accept the message.
func (s *Sender) Test(ctx context.Context, clusterID string) (host string, err error) {
	if s == nil {
		return "", nil
	}
	f := s.format(clusterID)
	m := f.Trial(s.who.NodeName, s.cfg.now())
	body, err := f.Encode(s.cfg.Format, m, m.Time)
	if err != nil {
		return s.cfg.host(), err
	}
	return s.cfg.host(), joinInLine(s.receiver.postAll(ctx, m.ID, body, requestTimeout))
}

func (s *Sender) format(clusterID string) *Origin {
	return &Origin{ClusterID: clusterID, ClusterName: s.who.ClusterName, Console: s.cfg.Console, Every: s.cfg.Every}
}
