package guard

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/internal/auth"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func writeFiles(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// identities returns whom the guard takes each token for, or - if it refuses the token.
func identities(g *Guard, tokens ...string) string {
	var all []string
	for _, token := range tokens {
		c, err := g.Identify(callWith(token), watch)
		if err != nil {
			all = append(all, "-")
			continue
		}
		all = append(all, c.Name+" "+auth.FormatGrants(c.rights.Load().Grants()))
	}
	return strings.Join(all, ", ")
}

func TestGrantsFileFollowsItsFiles(t *testing.T) {
	one, _ := auth.NewToken([auth.RandomBytes]byte{1})
	two, _ := auth.NewToken([auth.RandomBytes]byte{2})
	forged, _ := auth.NewToken([auth.RandomBytes]byte{0: 1, 20: 7}) // the id of one, with another secret
	const a, b = "file:a writer:shop", "file:b reader:shop/order,refund backup"
	type files = map[string]string
	dir := t.TempDir()
	writeFiles(t, dir, files{
		"grants":  "\ufeff# who may call\r\na\ta.token  writer:shop\r\n\nb " + filepath.Join(dir, "b.token") + " reader:shop/order,refund backup",
		"a.token": one + "\n",
	})
	synctest.Test(t, func(t *testing.T) {
		g, err := New(Config{Mode: On, GrantsFile: filepath.Join(dir, "grants"), Holders: &book{}})
		if err != nil {
			t.Fatal(err)
		}
		if got := identities(g, one, two, forged); got != a+", -, -" {
			t.Fatalf("at the start: %s", got)
		}
		go g.Run(t.Context())
		for _, step := range []struct {
			what  string
			files files
			want  string
		}{
			{"a rotation", files{"a.token": two + "\n" + one}, a + ", " + a},
			{"a token on two lines", files{"b.token": two}, a + ", " + a},
			{"a token of its own", files{"a.token": one}, a + ", " + b},
			{"the id of another team's token", files{"a.token": forged, "b.token": one}, b + ", -"},
			{"bad lines", files{"a.token": "hunter2\n" + one, "b.token": "revoked"}, a + ", -"},
			{"an unreadable file", files{"a.token": strings.Repeat("#", maxFileBytes+1)}, a + ", -"},
			{"bad grants beside a new token", files{"grants": "a a.token king\nb b.token backup", "b.token": two}, "-, file:b backup"},
			{"other grants, and a line less", files{"grants": "a a.token reader:bank", "a.token": one}, "file:a reader:bank, -"},
		} {
			writeFiles(t, dir, step.files)
			time.Sleep(2*recheck + time.Millisecond)
			if got := identities(g, one, two); got != step.want {
				t.Errorf("%s: got %q, want %q", step.what, got, step.want)
			}
		}

		caller, err := g.Identify(callWith(one), watch)
		if err != nil {
			t.Fatal(err)
		}
		stream, release := g.Hold(t.Context(), caller)
		defer release()
		if err := os.Remove(filepath.Join(dir, "a.token")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * recheck)
		if cause := context.Cause(stream); cause == nil || !strings.Contains(cause.Error(), "revoked") {
			t.Errorf("the stream of a deleted token: %v", cause)
		}
	})
}

func TestATokenOfAFileIsNotRevokedInVain(t *testing.T) {
	text, token := auth.NewToken([auth.RandomBytes]byte{1})
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"grants": "a a.token admin", "a.token": text})
	g, err := New(Config{Mode: On, GrantsFile: filepath.Join(dir, "grants"), Holders: &book{}})
	if err != nil {
		t.Fatal(err)
	}
	const revoke = spexv1.AccessService_RevokeToken_FullMethodName
	caller, err := g.Identify(callWith(text), revoke)
	if err != nil {
		t.Fatal(err)
	}
	if err := caller.Check(revoke, &spexv1.RevokeTokenRequest{Id: token.ID}); err == nil || !strings.Contains(err.Error(), "remove it there") {
		t.Errorf("the token of the file: %v", err)
	}
	if err := caller.Check(revoke, &spexv1.RevokeTokenRequest{Id: "another"}); err != nil {
		t.Errorf("another token: %v", err)
	}
}

func TestWrongGrantsFileIsRefused(t *testing.T) {
	token, _ := auth.NewToken([auth.RandomBytes]byte{1})
	for _, c := range []struct{ text, says string }{
		{"\na a.token", "line 2: write NAME FILE GRANT"},
		{"a a.token king:shop", `no role "king"`},
		{"a a.token writer", "needs a namespace"},
		{"a a.token backup\na b.token admin", "line 2: a has an earlier line"},
		{"a " + token + " writer:shop", "it has a token"},
		{"caf\xe9 a.token backup", "UTF-8"},
		{strings.Repeat("a", auth.MaxNameBytes+1) + " a.token backup", "at most"},
		{"a a.token" + strings.Repeat(" backup", auth.MaxGrants+1), "grants: give 1 to"},
		{strings.Repeat("#", maxFileBytes+1), "is larger than"},
	} {
		dir := t.TempDir()
		writeFiles(t, dir, map[string]string{"grants": c.text})
		_, err := New(Config{Mode: On, GrantsFile: filepath.Join(dir, "grants"), Holders: &book{}})
		if err == nil || !strings.Contains(err.Error(), c.says) || strings.Contains(err.Error(), token) {
			t.Errorf("%.40q: got %v, want %q", c.text, err, c.says)
		}
	}
}

// No text gives a role that it does not name.
func FuzzGrantsFile(f *testing.F) {
	f.Add("# services\nbilling billing.token writer:shop/order reader:*\r\nnightly /run/token backup")
	f.Fuzz(func(t *testing.T, text string) {
		lines, _ := parseGrantees(text, "dir") // the good lines count in spite of an error
		for _, line := range lines {
			for _, grant := range line.rights.Grants() {
				role := strings.ToUpper(auth.RoleName(grant.GetRole()))
				if !strings.Contains(strings.ToUpper(text), role) {
					t.Errorf("%q gives the role %s", text, role)
				}
			}
		}
	})
}
