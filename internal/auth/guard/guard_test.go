package guard

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/spexio/spex/internal/auth"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// book has holders that never change.
type book struct {
	mu       sync.Mutex
	byID     map[string]auth.Holder
	lookedUp int // refreshes
}

func (b *book) Holder(id string) (auth.Holder, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	h, ok := b.byID[id]
	return h, ok
}

func (b *book) Refresh(context.Context) error {
	time.Sleep(10 * time.Millisecond)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.lookedUp++
	return nil
}

func (b *book) CatalogChanged() <-chan struct{} { return nil }
func (b *book) CheckLoaded() error              { return nil }
func (b *book) HoldersChanged() uint64          { return 0 }

func callWith(token string) context.Context {
	return metadata.NewIncomingContext(context.Background(), metadata.Pairs("authorization", "Bearer "+token))
}

const watch = spexv1.WatchService_Watch_FullMethodName

// A stream ends within a minute of the expiry of its token, with the reason.
func TestStreamsEndWhenTheirTokenExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		text, token := auth.NewToken([auth.RandomBytes]byte{1})
		expires := time.Now().Add(time.Hour)
		g, err := New(Config{Mode: On, Holders: &book{byID: map[string]auth.Holder{
			token.ID: {ID: token.ID, Name: "ann", Principal: "token:ann", Hash: token.Hash[:], Rights: auth.All, ExpiresAt: expires},
		}}})
		if err != nil {
			t.Fatal(err)
		}
		run, stop := context.WithCancel(t.Context())
		defer stop()
		go g.Run(run)
		c, err := g.Identify(callWith(text), watch)
		if err != nil {
			t.Fatal(err)
		}
		ctx, release := g.Hold(t.Context(), c)
		defer release()
		<-ctx.Done()
		if late := time.Since(expires); late < 0 || late > time.Minute || !strings.Contains(context.Cause(ctx).Error(), "expired at") {
			t.Errorf("the stream ended %v after the expiry: %v", late, context.Cause(ctx))
		}
	})
}

// The file of admin tokens is read again. A file that cannot be used changes nothing.
func TestAdminTokensAreReplaced(t *testing.T) {
	file := filepath.Join(t.TempDir(), "admins")
	write := func(lines ...string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	old, _ := auth.NewToken([auth.RandomBytes]byte{1})
	next, _ := auth.NewToken([auth.RandomBytes]byte{2})
	write("")
	if _, err := New(Config{Mode: On, AdminTokens: file, Holders: &book{}}); err == nil || !strings.Contains(err.Error(), "spex token generate") {
		t.Errorf("a file without a token: %v", err)
	}
	synctest.Test(t, func(t *testing.T) {
		write("# the first", old+" ann")
		g, err := New(Config{Mode: On, AdminTokens: file, Holders: &book{}})
		if err != nil {
			t.Fatal(err)
		}
		run, stop := context.WithCancel(t.Context())
		defer stop()
		go g.Run(run)
		for _, step := range []struct {
			lines     []string
			old, next bool
		}{
			{[]string{old, next}, true, true},
			{[]string{"hunter2"}, true, true},
			{nil, true, true},
			{[]string{next}, false, true},
		} {
			write(step.lines...)
			time.Sleep(2 * recheck)
			_, errOld := g.Identify(callWith(old), watch)
			_, errNext := g.Identify(callWith(next), watch)
			if (errOld == nil) != step.old || (errNext == nil) != step.next {
				t.Errorf("with %d lines: %v, %v", len(step.lines), errOld, errNext)
			}
		}
	})
}

// However many strangers call, the catalog is read for them one at a time, and once for all that wait.
func TestStrangersDoNotFloodTheCatalog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		known := &book{}
		g, err := New(Config{Mode: On, Holders: known})
		if err != nil {
			t.Fatal(err)
		}
		stranger, _ := auth.NewToken([auth.RandomBytes]byte{9})
		var calls sync.WaitGroup
		for range 1000 {
			calls.Go(func() {
				if _, err := g.Identify(callWith(stranger), watch); err == nil {
					t.Error("a stranger was admitted")
				}
			})
		}
		calls.Wait()
		if known.lookedUp > 3 {
			t.Errorf("the catalog was read %d times", known.lookedUp)
		}
	})
}

// A step of a stream costs no allocation.
func TestStepsAreCheckedWithoutGarbage(t *testing.T) {
	c := Anyone("ann")
	c.rights.Store(auth.All)
	if n := testing.AllocsPerRun(100, func() {
		if _, err := c.CheckStep(watch, "shop"); err != nil {
			t.Error(err)
		}
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
