package outbox

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/url"
	"os"
	"regexp"
	"strings"

	"github.com/go-sql-driver/mysql"

	"github.com/spexio/spex/internal/ingest/postgres"
	"github.com/spexio/spex/internal/text/wording"
)

// tlsOptions has the values of ssl-mode, ssl-ca, ssl-cert and ssl-key.
type tlsOptions struct{ mode, authority, cert, key string }

var errTLSParameter = errors.New("the only parameters for TLS are ssl-mode, ssl-ca, ssl-cert and ssl-key: write each once, as NAME=VALUE, with & between them")

// writtenName finds the names of parameters, also those that url.Values lacks for a wrong separator or escape.
var writtenName = regexp.MustCompile(`[?&;#,]([\w.-]+)=`)

// tlsOptionsOf takes the spellings of all drivers, such as ssl_mode. Other parameters are for services, but none about TLS may be ignored.
func tlsOptionsOf(u *url.URL) (o tlsOptions, err error) {
	query := u.Query()
	for _, written := range writtenName.FindAllStringSubmatch("?"+u.RawQuery+"#"+u.Fragment, -1) {
		if postgres.AboutTLS(written[1]) && !query.Has(written[1]) {
			return o, errTLSParameter
		}
	}
	options := map[string]*string{"sslmode": &o.mode, "sslca": &o.authority, "sslcert": &o.cert, "sslkey": &o.key}
	for name, values := range query {
		option := options[postgres.Bare(name)]
		for _, value := range values {
			switch {
			case option != nil && cmp.Or(*option, value) == value:
				*option = value
			case postgres.AboutTLS(name), demandsTLS(name, value):
				return o, errTLSParameter
			}
		}
	}
	return o, nil
}

// demandsTLS knows a badly misspelt ssl-mode by its value.
func demandsTLS(name, value string) bool {
	switch postgres.Bare(value) {
	case "verifyca", "verifyidentity", "verifyfull":
		return true
	case "require", "required":
		return wording.Distance(postgres.Bare(name), "sslmode") <= 3
	}
	return false
}

// chosenMode returns ssl-mode, or what the files imply.
func (o tlsOptions) chosenMode() string {
	switch {
	case o.mode != "":
		return strings.ToUpper(o.mode)
	case o.authority != "":
		return "VERIFY_IDENTITY"
	case o.cert != "":
		return "REQUIRED"
	}
	return "PREFERRED"
}

// secureMySQL applies the parameters for TLS.
func secureMySQL(c *mysql.Config, u *url.URL) error {
	o, err := tlsOptionsOf(u)
	if err != nil {
		return err
	}
	mode := o.chosenMode()
	switch mode {
	case "DISABLED":
	case "PREFERRED", "REQUIRED":
		c.TLS = &tls.Config{InsecureSkipVerify: true}
		c.AllowFallbackToPlaintext = mode == "PREFERRED"
	case "VERIFY_CA":
		if o.authority == "" { // anybody can get some certificate from a public authority
			return errors.New("ssl-mode=VERIFY_CA needs ssl-ca")
		}
		c.TLS = &tls.Config{InsecureSkipVerify: true}
		c.TLS.VerifyConnection = func(s tls.ConnectionState) error { return verifyChain(s.PeerCertificates, c.TLS.RootCAs) }
	case "VERIFY_IDENTITY":
		c.TLS = &tls.Config{ServerName: u.Hostname()}
	default:
		return errors.New("ssl-mode is DISABLED, PREFERRED, REQUIRED, VERIFY_CA or VERIFY_IDENTITY")
	}
	if o.authority != "" {
		if !strings.HasPrefix(mode, "VERIFY_") {
			return errors.New("ssl-ca needs ssl-mode=VERIFY_CA or VERIFY_IDENTITY")
		}
		pem, err := os.ReadFile(o.authority)
		c.TLS.RootCAs = x509.NewCertPool()
		if err != nil || !c.TLS.RootCAs.AppendCertsFromPEM(pem) {
			return errors.New("ssl-ca names no readable file with certificates in PEM")
		}
	}
	if o.cert == "" && o.key == "" {
		return nil
	}
	if mode == "DISABLED" {
		return errors.New("ssl-cert and ssl-key need another ssl-mode than DISABLED")
	}
	pair, err := tls.LoadX509KeyPair(o.cert, o.key)
	if err != nil {
		return errors.New("ssl-cert and ssl-key must name readable files with a certificate and its key in PEM")
	}
	c.TLS.Certificates = []tls.Certificate{pair}
	return nil
}

// verifyChain checks who has signed the certificate of a server, whatever its name. The chain of a server is never empty.
func verifyChain(chain []*x509.Certificate, roots *x509.CertPool) error {
	options := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool()}
	for _, cert := range chain[1:] {
		options.Intermediates.AddCert(cert)
	}
	_, err := chain[0].Verify(options)
	return err
}
