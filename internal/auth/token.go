package auth

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base32"
	"fmt"
	"strings"
)

const (
	// RandomBytes is how many random bytes a token needs: idBytes for its id, the rest for its secret.
	RandomBytes = idBytes + secretBytes
	idBytes     = 5
	secretBytes = 32
	prefix      = "spex_"
)

// encoding has no characters that a shell, a URL or a double click treats specially.
var encoding = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

// Hash is what the cluster keeps of a secret. The secret has 256 random bits, so a slow hash would
// protect it no better, and would cost every call time.
type Hash [sha256.Size]byte

// Equal compares hashes in constant time.
func (h Hash) Equal(other []byte) bool { return subtle.ConstantTimeCompare(h[:], other) == 1 }

// Token is the part of a token that is not secret, and the hash of its secret.
type Token struct {
	ID   string
	Hash Hash
}

// NewToken makes a token of random bytes. The text is what its holder sends.
func NewToken(random [RandomBytes]byte) (text string, t Token) {
	id, secret := encoding.EncodeToString(random[:idBytes]), encoding.EncodeToString(random[idBytes:])
	return prefix + id + "_" + secret, Token{ID: id, Hash: sha256.Sum256([]byte(secret))}
}

// ParseToken reads a token. The error does not repeat any part of the text, since the text may be a
// secret.
func ParseToken(text string) (Token, error) {
	rest, ok := strings.CutPrefix(text, prefix)
	id, secret, both := strings.Cut(rest, "_")
	if !ok || !both || !decodes(id, idBytes) || !decodes(secret, secretBytes) {
		return Token{}, fmt.Errorf("the token does not have the form spex_ID_SECRET, as `spex token create` prints it")
	}
	return Token{ID: id, Hash: sha256.Sum256([]byte(secret))}, nil
}

// decodes reports whether the text is the encoding of n bytes.
func decodes(text string, n int) bool {
	raw, err := encoding.DecodeString(text)
	return err == nil && len(raw) == n && encoding.EncodeToString(raw) == text
}
