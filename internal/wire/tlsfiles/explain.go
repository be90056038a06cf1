package tlsfiles

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"
)

// BrokenOff is in the message if the other side ended the handshake.
const BrokenOff = "broke the handshake off"

// Error is a failed handshake. Its message says what is wrong and where.
type Error struct {
	text  string
	cause error
}

func (e *Error) Error() string { return e.text }

// Unwrap returns the error of package crypto/tls.
func (e *Error) Unwrap() error { return e.cause }

// explain returns the error of a handshake with the address and the certificate that it is about.
// address is the other side. trusted are the authorities of this side, and file is where they come
// from, both empty if the system's authorities count.
func explain(err error, address string, trusted []*x509.Certificate, file string, now time.Time) error {
	var plain tls.RecordHeaderError
	if errors.As(err, &plain) {
		return &Error{fmt.Sprintf("%s answers in plain text, not with TLS: is TLS switched on there, and is the address right?", address), err}
	}
	var wrong *tls.CertificateVerificationError
	if errors.As(err, &wrong) && len(wrong.UnverifiedCertificates) > 0 {
		leaf := wrong.UnverifiedCertificates[0]
		return &Error{fmt.Sprintf("%s presents the %s, which %s", address, describe(leaf), mistake(wrong.Err, leaf, trusted, file, now)), err}
	}
	if refused(err) {
		alert := strings.TrimPrefix(err.Error(), "remote error: tls: ")
		return &Error{fmt.Sprintf("%s %s (%s): %s", address, BrokenOff, alert, meaning(alert)), err}
	}
	if strings.HasSuffix(err.Error(), "tls: bad record MAC") {
		// OpenSSL does not encrypt the alert with which it refuses a certificate.
		return &Error{fmt.Sprintf("%s %s without a readable reason: it may not trust the certificate of this side", address, BrokenOff), err}
	}
	return err
}

// meaning says what an alert of the other side wants. Its log may say more, if it is a Spex server: other programs,
// such as openssl, may have none.
func meaning(alert string) string {
	switch alert {
	case "bad certificate", "unknown certificate", "unknown certificate authority", "unsupported certificate", "revoked certificate", "expired certificate":
		return "it does not accept the certificate of this side; if it is a Spex server, its log says why"
	case "certificate required":
		return "it wants a certificate from this side"
	case "protocol version not supported":
		return "it wants another version of TLS"
	}
	return "if it is a Spex server, its log says why"
}

// refused reports whether the other side ended TLS with an alert.
func refused(err error) bool {
	var alert *net.OpError
	return errors.As(err, &alert) && alert.Op == "remote error"
}

// mistake says what is wrong with a certificate. The sentence before it has named the certificate.
func mistake(err error, leaf *x509.Certificate, trusted []*x509.Certificate, file string, now time.Time) string {
	var host x509.HostnameError
	var invalid x509.CertificateInvalidError
	var unknown x509.UnknownAuthorityError
	switch {
	case errors.As(err, &host):
		return fmt.Sprintf("is not for %q: connect to one of its names, or expect one of them (server name)", host.Host)
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		switch ends := invalid.Cert; {
		case ends == nil || ends.Equal(leaf):
			if now.Before(leaf.NotBefore) {
				return fmt.Sprintf("is valid only from %s on: is the clock right?", day(leaf.NotBefore))
			}
			return "has expired: replace it"
		default:
			return fmt.Sprintf("comes from the %s, which is not valid now", describe(ends))
		}
	case errors.As(err, &invalid) && invalid.Reason == x509.IncompatibleUsage:
		return "is not made for this side of a connection: its extended key usage lacks serverAuth or clientAuth"
	case errors.As(err, &unknown):
		if file == "" {
			return "comes from an authority that this machine does not trust: name the file of its CA"
		}
		return fmt.Sprintf("comes from none of the authorities in %s (%s)", file, authorities(trusted))
	}
	return "cannot be verified: " + strings.TrimPrefix(err.Error(), "x509: ")
}

// describe names a certificate: its names, its issuer and its end.
func describe(c *x509.Certificate) string {
	if c.IsCA {
		return fmt.Sprintf("authority %s (until %s)", name(c.Subject.CommonName), day(c.NotAfter))
	}
	var names []string
	for _, dns := range c.DNSNames {
		if quoted := strconv.Quote(dns); quoted != `"`+dns+`"` {
			dns = quoted // the other side chose the name
		}
		names = append(names, dns)
	}
	for _, ip := range c.IPAddresses {
		names = append(names, ip.String())
	}
	if len(names) == 0 {
		names = []string{name(c.Subject.CommonName)}
	}
	return fmt.Sprintf("certificate for %s (from %s, until %s)", list(names), name(c.Issuer.CommonName), day(c.NotAfter))
}

func authorities(certs []*x509.Certificate) string {
	names := make([]string, len(certs))
	for i, c := range certs {
		names[i] = name(c.Subject.CommonName)
	}
	return list(names)
}

// list joins names, and leaves out the end of a long list.
func list(names []string) string {
	const most = 8
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

// name quotes the common name of a certificate, which may hold any text.
func name(common string) string { return fmt.Sprintf("%q", common) }

func day(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC") }
