package webhook

import (
	"encoding/base64"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// The signatures are those of openssl, over what Standard Webhooks says:
// printf '%s' 'msg_1.1700000000.{"a":1}' | openssl dgst -sha256 -hmac 'a secret of 24 bytes ...' -binary | base64.
func TestSignature(t *testing.T) {
	first, second := []byte("a secret of 24 bytes ..."), []byte("another one that is longer")
	header := http.Header{}
	sign(header, "msg_1", time.Unix(1700000000, 5), []byte(`{"a":1}`), [][]byte{first, second})
	if header.Get("webhook-id") != "msg_1" || header.Get("webhook-timestamp") != "1700000000" {
		t.Errorf("headers %v", header)
	}
	got := strings.Split(header.Get("webhook-signature"), " ")
	if len(got) != 2 || got[0] != "v1,Ptr906KyMPla6FUjwl229sLwYChUvsLeGad2TmYKHBQ=" || got[1] != "v1,8gm+PQyNWfxc5qmVH3H3C6YL9bezWPe1TEq5RQWfYGw=" {
		t.Errorf("signatures %q", got)
	}
	header = http.Header{}
	sign(header, "msg_1", time.Unix(1700000000, 0), nil, nil)
	if _, signed := header["Webhook-Signature"]; signed {
		t.Error("a message without secrets is signed")
	}
}

func TestSecrets(t *testing.T) {
	secret := base64.StdEncoding.EncodeToString([]byte(strings.Repeat("s", 32)))
	for name, c := range map[string]struct {
		file string
		want int
	}{
		"one":       {secret, 1},
		"two":       {"# new\nwhsec_" + secret + "\n\n  " + secret + "  \r\n", 2},
		"none":      {"# nothing\n", 0},
		"empty":     {"", 0},
		"no base64": {"password", 0},
		"short":     {base64.StdEncoding.EncodeToString([]byte("short")), 0},
		"long":      {base64.StdEncoding.EncodeToString(make([]byte, maxSecret+1)), 0},
		"one bad":   {secret + "\n" + secret[1:], 0},
		"large":     {strings.Repeat("#", maxSecretFile+1), 0},
	} {
		path := filepath.Join(t.TempDir(), "secrets")
		if err := os.WriteFile(path, []byte(c.file), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := readSecrets(path)
		if (err != nil) != (c.want == 0) || len(got) != c.want {
			t.Errorf("%s: %d secrets, %v", name, len(got), err)
		}
		if err != nil && strings.Contains(err.Error(), "password") {
			t.Errorf("%s: the error tells the secret: %v", name, err)
		}
	}
	if _, err := readSecrets(filepath.Join(t.TempDir(), "missing")); err == nil {
		t.Error("a missing file is no error")
	}
}

func FuzzParseSecrets(f *testing.F) {
	for _, seed := range []string{"", "#", "whsec_", "whsec_" + base64.StdEncoding.EncodeToString(make([]byte, 24)), "a\nb", "====\n"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		secrets, err := parseSecrets(data)
		if (err == nil) != (len(secrets) > 0) {
			t.Fatalf("%d secrets and %v", len(secrets), err)
		}
		for _, s := range secrets {
			if len(s) < minSecret || len(s) > maxSecret {
				t.Fatalf("a secret of %d bytes", len(s))
			}
		}
	})
}
