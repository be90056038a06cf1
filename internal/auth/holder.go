package auth

import (
	"time"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Holder is a caller that the cluster knows: the holder of a token or of a certificate.
type Holder struct {
	// ID is that of the token. For a certificate it is what CertificateID returns.
	ID, Name string
	// Principal is the name under which logs and histories record the holder.
	Principal string
	// Hash is nil for a certificate.
	Hash      []byte
	Rights    *Rights
	CreatedAt time.Time
	CreatedBy string
	// ExpiresAt is zero for a holder that does not expire.
	ExpiresAt time.Time
}

// Grants returns the grants of the holder. Nobody may change them.
func (h Holder) Grants() []*typesv1.Grant { return h.Rights.Grants() }

// CertificateID returns the id of the holder of a certificate with this name. No token has such an id.
func CertificateID(name string) string { return "cert:" + name }

// Expired reports whether the holder has expired.
func (h Holder) Expired(now time.Time) bool { return !h.ExpiresAt.IsZero() && !now.Before(h.ExpiresAt) }
