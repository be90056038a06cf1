package inproc

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/auth"
	"github.com/spexio/spex/internal/auth/guard"
	"github.com/spexio/spex/internal/backup"
	"github.com/spexio/spex/internal/server"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func singleNode(t *testing.T, configure func(*server.Config)) *Cluster {
	return Start(t, Options{Nodes: 1, Shards: 2, Replicas: 1, Configure: func(_ int, cfg *server.Config) { configure(cfg) }})
}

func takeBackup(t *testing.T, cl *client.Client) (backup.Dir, *backup.Manifest) {
	t.Helper()
	dir := backup.Dir(t.TempDir())
	m, err := backup.CreateWith(t.Context(), cl, dir, backup.CreateOptions{Progress: silent})
	if err != nil {
		t.Fatal(err)
	}
	return dir, m
}

// checkWaits checks that programs are told to try again.
func checkWaits(t *testing.T, cl *client.Client) {
	t.Helper()
	for name, call := range map[string]func(context.Context) error{
		"step":  func(ctx context.Context) error { _, err := cl.Transition(ctx, "i", "add", "open"); return err },
		"read":  func(ctx context.Context) error { _, err := cl.Get(ctx, "i"); return err },
		"apply": func(ctx context.Context) error { _, err := cl.ApplySpecification(ctx, busy()); return err },
		"backup": func(ctx context.Context) error {
			return cl.ReadState(ctx, 1, func() (io.Writer, error) { return io.Discard, nil })
		},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		err := call(ctx)
		cancel()
		if e := (*client.Error)(nil); !errors.As(err, &e) || e.Reason != typesv1.Reason_REASON_UNAVAILABLE || !strings.Contains(e.Message, "waits for a restore") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// unfinished is a cluster whose restore never ends.
type unfinished struct{ *client.Client }

func (u unfinished) Restore(ctx context.Context, req *spexv1.RestoreRequest) (*spexv1.RestoreResponse, error) {
	if req.GetEnd() != nil {
		return nil, context.Canceled
	}
	return u.Client.Restore(ctx, req)
}

func TestAwaitRestore(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx := t.Context()
		root, _ := auth.NewToken([auth.RandomBytes]byte{1})
		guarded := server.Auth{Mode: guard.On, AdminTokens: filepath.Join(t.TempDir(), "admin.token")}
		if err := os.WriteFile(guarded.AdminTokens, []byte(root), 0o600); err != nil {
			t.Fatal(err)
		}
		as := func(c *Cluster, token string) *client.Client { return c.ClientWith(client.Options{Token: token}) }
		old := singleNode(t, func(cfg *server.Config) { cfg.Auth = guarded })
		grant := func(role typesv1.Role) string {
			made, err := as(old, root).CreateToken(ctx, &spexv1.CreateTokenRequest{Name: auth.RoleName(role), Grants: []*typesv1.Grant{{Role: role, Namespace: "*"}}})
			if err != nil {
				t.Fatal(err)
			}
			return made.GetToken()
		}
		shop := grant(auth.Owner)
		apply(t, as(old, shop), busy())
		mustInit(t, as(old, shop), "busy", "i")
		dir, m := takeBackup(t, as(old, grant(auth.Backup)))
		later := grant(auth.Reader)
		old.MustStop(0)

		c := singleNode(t, func(cfg *server.Config) { cfg.Auth, cfg.AwaitRestore = guarded, true })
		admin := as(c, root)
		checkWaits(t, as(c, shop))
		checkWaits(t, admin)
		if _, err := backup.CreateWith(ctx, admin, dir, backup.CreateOptions{Progress: silent}); err == nil || !strings.Contains(err.Error(), "nothing to back up") {
			t.Errorf("a backup of the waiting cluster: %v", err)
		}

		warned := ""
		opts := backup.RestoreOptions{Progress: silent, Warn: func(text string) { warned = text }}
		if _, err := backup.Restore(ctx, unfinished{admin}, dir, m.Name, opts); !errors.Is(err, context.Canceled) || !strings.Contains(warned, "--tokens") {
			t.Fatalf("%v, with the warning %q", err, warned)
		}
		opts.Tokens = true
		if _, err := backup.StartEmpty(ctx, admin); err == nil {
			t.Fatal("the cluster starts empty in the middle of a restore")
		}
		if done, err := backup.Cancel(ctx, admin); !done {
			t.Fatal(err)
		}
		checkWaits(t, admin)

		if _, err := backup.Restore(ctx, admin, dir, m.Name, opts); err != nil {
			t.Fatal(err)
		}
		c.MustStop(0)
		c.Launch(0) // with the option still set
		c.AwaitReady(0)
		if res, err := as(c, shop).Transition(ctx, "i", "add", "open"); err != nil || res.Seq != 2 {
			t.Errorf("a step after the restore: %v, %v", res, err)
		}
		// A program still knows a catalog index of the lost cluster.
		begin := &spexv1.InitInstanceRequest{Namespace: "default", Spec: "busy", Id: "j", RequestId: requestID(), MinCatalogIndex: 1 << 40}
		if _, err := c.Server(0).Node().InitInstance(testContext(t), begin); err != nil {
			t.Errorf("a new instance after the restore: %v", err)
		}
		if at := c.Server(0).Node().LastBackup(); !at.Equal(m.BeganAt) {
			t.Errorf("the last backup is of %s, want %s", at, m.BeganAt)
		}
		_, err := as(c, later).Caller(ctx)
		if e := (*client.Error)(nil); !errors.As(err, &e) || e.Reason != typesv1.Reason_REASON_UNAUTHENTICATED {
			t.Errorf("a token that is not in the backup: %v", err)
		}
	})
}

func TestStartEmpty(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := Start(t, Options{Nodes: 3, Shards: 2, Configure: func(_ int, cfg *server.Config) { cfg.AwaitRestore = true }})
		checkWaits(t, c.Client())
		for _, want := range []bool{true, false} {
			if started, err := backup.StartEmpty(t.Context(), c.Client(0)); err != nil || started != want {
				t.Fatalf("started=%t, %v; want %t", started, err, want)
			}
		}
		apply(t, c.Client(1), busy())
		mustInit(t, c.Client(2), "busy", "i")
	})
}

func TestAwaitRestoreLeavesDataAlone(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		await := false
		c := singleNode(t, func(cfg *server.Config) { cfg.AwaitRestore = await })
		apply(t, c.Client(), busy())
		c.MustStop(0)
		await = true
		c.Launch(0)
		c.AwaitReady(0)
		mustInit(t, c.Client(), "busy", "i")
	})
}

// A cluster whose specifications are deleted is fresh once their instances are gone too. No verdict of it outlives the restore.
func TestRestoreOverDeletedSpecifications(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx := t.Context()
		// Both clusters have the same versions of specification and model, and only one model covers its specification.
		sealed := func(more ...*typesv1.Transition) *client.Client {
			cl, def := singleNode(t, func(*server.Config) {}).Client(), busy()
			def.Transitions = append(def.Transitions, more...)
			apply(t, cl, def)
			if _, err := cl.ImportModel(ctx, "busy", true, busy().Transitions); err != nil {
				t.Fatal(err)
			}
			if _, err := cl.SealModel(ctx, "busy"); err != nil {
				t.Fatal(err)
			}
			return cl
		}
		begin := func(cl *client.Client) typesv1.Verdict { return mustInit(t, cl, "busy", "i").GetVerdict() }
		old, cl := sealed(&typesv1.Transition{From: "open", Action: "refund", To: "paid"}), sealed()
		dir, m := takeBackup(t, old)
		want := begin(old)
		if begin(cl) == want {
			t.Fatalf("both specifications give the verdict %s", want)
		}
		if _, err := cl.DeleteSpecification(ctx, "busy"); err != nil {
			t.Fatal(err)
		}
		opts := backup.RestoreOptions{Progress: silent}
		if _, err := backup.Restore(ctx, cl, dir, m.Name, opts); err == nil || !strings.Contains(err.Error(), "not fresh") {
			t.Fatalf("a restore over an instance: %v", err)
		}
		if _, err := cl.Delete(ctx, "i"); err != nil {
			t.Fatal(err)
		}
		if _, err := backup.Restore(ctx, cl, dir, m.Name, opts); err != nil {
			t.Fatal(err)
		}
		if got := begin(cl); got != want {
			t.Errorf("the verdict is %s, want %s", got, want)
		}
	})
}
