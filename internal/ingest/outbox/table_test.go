package outbox

import (
	"strings"
	"testing"
)

// everywhere returns an environment in which each variable has the URL.
func everywhere(url string) func(string) string { return func(string) string { return url } }

func TestNoErrorQuotesAPassword(t *testing.T) {
	for _, tt := range []struct{ table, url, says string }{
		{DefaultTable, "", "is empty"},
		{DefaultTable, "mysql://u:1/secret@host/shop", "%2F"},
		{DefaultTable, "mysql://u:secret#1@host/shop", "%23"},
		{DefaultTable, "mysql://u:secret@host", "DATABASE"},
		{DefaultTable, "mysql://u:secret@host/shop?sslaccept=strict", "parameters for TLS"},
		{DefaultTable, "mysql://u:secret@host/shop?ssl-mode=secret", "VERIFY_IDENTITY"},
		{DefaultTable, "mysql://u:secret@host/shop?ssl-mode=REQUIRED&ssl-ca=ca.pem", "needs ssl-mode"},
		{DefaultTable, "mysql://u:secret@host/shop?ssl-ca=/secret", "no readable file"},
		{DefaultTable, "postgres://u:1/secret@host/shop", "%2F"},
		{"postgres://u:secret@host/shop", "postgres://host/shop", "name of the table"},
		{`a"; drop table orders`, "postgres://host/shop", "name of the table"},
		{"host=db password=secret", "postgres://host/shop", "name of the table"},
		{"u:secret@host", "postgres://host/shop", "name of the table"},
		{"steps@postgres://u:secret@host/shop", "postgres://host/shop", "without a $"},
		{"steps@", "postgres://host/shop", "without a $"},
		{"steps@PAY_URL", "", "PAY_URL is empty"},
		{"steps@PAY_URL", "postgres://u:1/secret@host/shop", "PAY_URL"},
		{"steps@PAY_URL", "mysql://u:secret@host", "PAY_URL"},
	} {
		_, err := NewTable(tt.table, everywhere(tt.url))
		if err == nil || !strings.Contains(err.Error(), tt.says) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s at %s: %v", tt.table, tt.url, err)
		}
	}
}

func TestOutboxesHaveNamesOfTheirOwn(t *testing.T) {
	for _, tt := range []struct{ table, url, name, want string }{
		{DefaultTable, "postgres://host/shop?pgbouncer=true", "", "outbox.shop"},
		{"billing.steps", "mariadb://u:p%40@host/shop?pool=5", "", "outbox.shop.billing.steps"},
		{DefaultTable, "mysql://host/shop", "eu", "outbox.eu"},
	} {
		table, err := NewTable(tt.table, everywhere(tt.url))
		if got := (Config{Table: table, Name: tt.name}).SourceName(); err != nil || got != tt.want {
			t.Errorf("%s at %s is called %q: %v", tt.table, tt.url, got, err)
		}
	}
}

func TestARangeOfMySQLEndsBeforeARowOfThePage(t *testing.T) {
	for _, tt := range []struct {
		numbers []int64
		want    string
	}{
		{[]int64{7}, "(n = 7)"},
		{[]int64{1, 3, 5}, "(n = 1 or n = 3 or n = 5)"},
		{[]int64{1, 2, 3, 4}, "(n between 1 and 3 or n = 4)"},
		{[]int64{1, 2, 4, 6, 7, 8}, "(n between 1 and 1 or n = 2 or n = 4 or n between 6 and 7 or n = 8)"},
	} {
		if got := mysqlCovering(tt.numbers); got != tt.want {
			t.Errorf("%v gives %s, want %s", tt.numbers, got, tt.want)
		}
	}
}
