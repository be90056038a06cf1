package outbox

import (
	"strings"
	"testing"

	"github.com/spexio/spex/internal/ingest/postgres"
)

func TestAMisspeltTLSOptionIsNeverIgnored(t *testing.T) {
	refused := func(url string) {
		if _, err := NewTable(DefaultTable, everywhere(url)); err == nil {
			t.Errorf("%s is taken", url)
		}
	}
	for _, query := range strings.Fields(`slmode=require sslmod=require sls-mode=REQUIRED tsl=true tls=true ssl=1 useSSL=true sl-ca=ca.pem
		slcert=a.pem sl_key=a.key slrootcert=ca.pem chanel_binding=require sslmode=requird ssl.mod=require
		charset=utf8;sslmode=require charset=utf8?sslmode=require pool=5#sslmode=require pool=5&amp;sslmode=require sslmode=%require`) {
		refused("postgres://127.0.0.1/shop?" + query)
		refused("mysql://127.0.0.1/shop?" + query)
	}
	for _, query := range strings.Fields("ssl_mode=require sslMode=require ssl-mode=require ssl.mode=require sslcrl=a.crl") {
		refused("postgres://127.0.0.1/shop?" + query)
		refused("host=127.0.0.1 " + query)
	}
	for _, query := range strings.Fields(`ssl=true mode=REQUIRED sql-mode=REQUIRED security=VERIFY_CA ssl-mode=DISABLED&ssl_mode=REQUIRED
		ssl-mode=VERIFY_CA ssl-key=a.key ssl-mode=DISABLED&ssl-cert=a.pem`) {
		refused("mysql://127.0.0.1/shop?" + query)
	}
}

func TestTheSpellingsOfOtherDriversDemandTLS(t *testing.T) {
	for _, query := range []string{"ssl-mode=REQUIRED", "ssl_mode=required", "sslMode=REQUIRED"} {
		c, err := parseMySQL("mysql://127.0.0.1/shop?" + query)
		if err != nil || c.TLS == nil || c.AllowFallbackToPlaintext {
			t.Errorf("%s allows plain text: %v", query, err)
		}
	}
	c, err := postgres.ParseURL(URLVariable, "postgres://127.0.0.1/shop?ssl=true")
	if err != nil || c.TLSConfig == nil || len(c.Fallbacks) > 0 {
		t.Errorf("ssl=true allows plain text: %v", err)
	}
}

func TestOtherParametersAreNotTakenForTLS(t *testing.T) {
	for _, query := range strings.Fields("sql_mode=ANSI ssh_key=a ttl=5 mode=rw compression=required socket=/run/ssl/a a=1;b=2 process_limit=3") {
		if _, err := parseMySQL("mysql://127.0.0.1/shop?" + query); err != nil {
			t.Errorf("%s: %v", query, err)
		}
	}
	for _, name := range strings.Fields("search_path options application_name app.uses_tls ssl_renegotiation_limit gssencmode hostaddr") {
		c, err := postgres.ParseURL(URLVariable, "postgres://127.0.0.1/shop?"+name+"=require")
		if err != nil || c.RuntimeParams[name] != "require" {
			t.Errorf("%s is not left to the server: %v", name, err)
		}
	}
}
