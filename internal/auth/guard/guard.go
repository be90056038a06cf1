package guard

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/spexio/spex/internal/auth"
	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Mode states what happens to callers that lack a right.
type Mode int

const (
	// Off admits every caller, and looks at no token.
	Off Mode = iota
	// Log admits every caller, and logs what On would refuse.
	Log
	// On refuses.
	On
)

// ParseMode reads off, log or on.
func ParseMode(text string) (Mode, error) {
	for mode, name := range []string{Off: "off", Log: "log", On: "on"} {
		if text == name {
			return Mode(mode), nil
		}
	}
	return Off, fmt.Errorf("%q is not a mode: use off, log or on", text)
}

// Anonymous is the name of a caller that the node does not know.
const Anonymous = "anonymous"

// recheck is how often a guard reads the files of tokens, and looks for expired callers. A revoked
// token ends as soon as the catalog has the change.
const recheck = 5 * time.Second

// recordEvery is how often a guard sums up, for the audit, what callers repeat.
const recordEvery = 10 * time.Second

// refreshTimeout bounds how long the call of an unknown token waits for the catalog.
const refreshTimeout = 3 * time.Second

// Holders are the callers that the cluster knows, as this node's copy of the catalog has them.
type Holders interface {
	// Holder finds a caller by the id of its token or certificate.
	Holder(id string) (auth.Holder, bool)
	// Refresh returns once the copy has everything that was acknowledged before the call.
	Refresh(ctx context.Context) error
	// CatalogChanged returns a channel that is closed at the next change of the catalog.
	CatalogChanged() <-chan struct{}
	// HoldersChanged returns a number that grows with each change of a holder.
	HoldersChanged() uint64
	// CheckLoaded returns an error while a restore may still add holders. Until then, no token is refused for good.
	CheckLoaded() error
}

// Config configures New.
type Config struct {
	Mode Mode
	// AdminTokens is the file with the tokens of admins; empty means none.
	AdminTokens string
	Holders     Holders
	Logger      *slog.Logger
	// Clock is the cluster's clock, by which tokens expire; nil means that of the machine.
	Clock Clock
	// GrantsFile is the file that gives grants to the tokens in other files, in lines NAME FILE GRANT...; empty means none.
	GrantsFile string
}

// Clock tells the time. It is no function, so that a Config can be compared with ==.
type Clock interface {
	Now() time.Time
}

// Guard identifies callers. It is safe for concurrent use. The zero value and nil admit everybody.
type Guard struct {
	cfg       Config
	admins    admins
	grantees  grantees
	refusals  refusals
	deletions deletions

	// refreshing has room for the one call that refreshes the catalog. It guards refreshed, which is
	// when the newest refresh began that succeeded.
	refreshing chan struct{}
	refreshed  time.Time

	mu sync.Mutex // guards held
	// held has the callers whose streams are open.
	held map[*Caller]struct{}
}

// New returns a guard. It fails if the file of admin tokens or the grants file cannot be used.
func New(cfg Config) (*Guard, error) {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	g := &Guard{cfg: cfg, refreshing: make(chan struct{}, 1), held: map[*Caller]struct{}{}}
	g.refusals.log = cfg.Logger
	g.deletions.log, g.deletions.first = cfg.Logger, signal.NewWake()
	if cfg.AdminTokens != "" {
		if err := g.admins.load(cfg.AdminTokens); err != nil {
			return nil, fmt.Errorf("--admin-token-file: %w", err)
		}
	}
	if cfg.GrantsFile != "" {
		if err := g.grantees.loadLines(cfg.GrantsFile); err != nil {
			return nil, fmt.Errorf("--grants-file: %w", err)
		}
		g.loadGrantedTokens()
	}
	return g, nil
}

// rereadFiles brings the tokens from files up to date.
func (g *Guard) rereadFiles() {
	if g.cfg.Mode == Off {
		return
	}
	if g.cfg.AdminTokens != "" {
		before := g.admins.names()
		if err := g.admins.load(g.cfg.AdminTokens); err != nil {
			g.cfg.Logger.Error("the file of --admin-token-file cannot be used: the tokens that it had before stay valid", "error", err)
		}
		if now := g.admins.names(); now != before {
			g.cfg.Logger.Warn("the admin tokens have changed", "audit", true, "before", before, "now", now)
		}
	}
	if g.cfg.GrantsFile != "" {
		if err := g.grantees.loadLines(g.cfg.GrantsFile); err != nil {
			g.cfg.Logger.Error("mend the file of --grants-file: a bad line gives no grants, and an unreadable file keeps its earlier lines", "error", err)
		}
		g.loadGrantedTokens()
	}
}

// loadGrantedTokens only logs its errors: the token of one service must not keep a server from starting.
func (g *Guard) loadGrantedTokens() {
	before := g.grantees.names()
	if err := g.grantees.loadTokens(); err != nil {
		g.cfg.Logger.Error("a token file of --grants-file cannot be used", "error", err)
	}
	if now := g.grantees.names(); now != before {
		g.cfg.Logger.Info("the tokens of --grants-file have changed", "audit", true, "before", before, "now", now)
	}
}

// Run keeps the rights of open streams, and the tokens from files, up to date until ctx ends. It writes audit records.
func (g *Guard) Run(ctx context.Context) {
	tick := time.NewTicker(recheck)
	defer tick.Stop()
	var recorded time.Time
	record := func() {
		if time.Since(recorded) >= recordEvery {
			recorded = time.Now()
			g.refusals.flush()
			g.deletions.flush(false)
		}
	}
	for seen := uint64(0); ; {
		changed := g.cfg.Holders.CatalogChanged()
		now := g.cfg.Holders.HoldersChanged()
		if now != seen {
			seen = now
			g.recheckHeld()
		}
		select {
		case <-changed:
			continue
		case <-g.deletions.first:
			record()
			continue
		case <-tick.C:
			g.rereadFiles()
			record()
		case <-ctx.Done():
			g.refusals.flush()
			g.deletions.flush(true)
			return
		}
		g.recheckHeld()
	}
}

// find returns the holder that a proof stands for. The error says what is wrong with the proof.
func (g *Guard) find(p proof) (auth.Holder, error) {
	if h, ok := g.admins.find(p.token); ok {
		return h, nil
	}
	if h, ok := g.grantees.find(p.token); ok {
		return h, nil
	}
	if p.id == "" {
		return auth.Holder{}, errNoProof
	}
	h, ok := g.cfg.Holders.Holder(p.id)
	switch {
	case !ok || h.Hash != nil && !p.token.Hash.Equal(h.Hash):
		return auth.Holder{}, errUnknown
	case !h.ExpiresAt.IsZero() && h.Expired(g.now()): // most calls need not read the clock
		return h, fmt.Errorf("%s expired at %s: ask an admin for a new token, and write it into the file of SPEX_TOKEN_FILE", describe(h), h.ExpiresAt.UTC().Format(time.RFC3339))
	}
	return h, nil
}

func describe(h auth.Holder) string {
	if h.Hash == nil {
		return "the grant of the certificate " + h.Name
	}
	return fmt.Sprintf("the token %s of %s", h.ID, h.Name)
}

var (
	errNoProof = errors.New("the call has no token: set SPEX_TOKEN_FILE or SPEX_TOKEN, or send the header 'Authorization: Bearer TOKEN'. An admin creates tokens with `spex token create`")
	errUnknown = errors.New("unknown")
)

// findNow is like find, but reads the catalog before it says that there is no such holder: this node's
// copy may be behind.
func (g *Guard) findNow(ctx context.Context, p proof) (auth.Holder, error) {
	h, err := g.find(p)
	if err != errUnknown {
		return h, unauthenticated(err)
	}
	if err := g.refresh(ctx); err != nil {
		e := refusal.Errorf(typesv1.Reason_REASON_UNAVAILABLE, "this node does not know %s, and cannot ask the catalog: %v", p, err)
		return h, e
	}
	closed := g.cfg.Holders.CheckLoaded() // before the look-up: the restore may end in between
	if h, err = g.find(p); err == errUnknown {
		if closed != nil {
			return h, refusal.Errorf(typesv1.Reason_REASON_UNAVAILABLE, "%s is not known yet, since the cluster waits for a restore: try again after `spex restore --tokens`, or use a token of --admin-token-file", p)
		}
		err = fmt.Errorf("the cluster does not know %s: it was revoked, or is for another cluster. An admin creates a new one with `spex token create`, or adds one to the token files of the nodes", p)
	}
	return h, unauthenticated(err)
}

// refresh reads the catalog. However many callers wait, one read is under way at a time, and it serves all
// that arrived before it began.
func (g *Guard) refresh(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	arrived := time.Now()
	select {
	case g.refreshing <- struct{}{}:
		defer func() { <-g.refreshing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if g.refreshed.After(arrived) {
		return nil
	}
	begun := time.Now()
	if err := g.cfg.Holders.Refresh(ctx); err != nil {
		return err
	}
	g.refreshed = begun
	return nil
}

func unauthenticated(err error) error {
	if err == nil {
		return nil
	}
	return refusal.Errorf(typesv1.Reason_REASON_UNAUTHENTICATED, "%v", err)
}

// now returns the time by which tokens expire.
func (g *Guard) now() time.Time {
	if g.cfg.Clock == nil {
		return time.Now()
	}
	return g.cfg.Clock.Now()
}
