package postgres

import (
	"regexp"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/text/wording"
)

// foreignScheme matches the names that frameworks have for postgres://.
var foreignScheme = regexp.MustCompile(`^(postgres|postgresql|postgis|pgsql|pdo-pgsql)(\+\w+)?://`)

// foreignParameters tune the driver or the pool of a service that shares the connection string. They are listed, since an unknown
// parameter may be a misspelt one that chooses the server or protects the connection.
var foreignParameters = regexp.MustCompile(`^(` + strings.Join([]string{
	// libpq
	`keepalives(_idle|_interval|_count)?|fallback_application_name|load_balance_hosts|sslcompression|replication`,
	// Rails
	`pool|(min|max)_connections|max_age|keepalive|(checkout_|idle_|verify_)?timeout|reaping_frequency|reconnect|connection_retries|retry_deadline`,
	`adapter|encoding|collation|ctype|template|min_messages|prepared_statements|statement_limit|advisory_locks|insert_returning|query_cache`,
	`schema_(search_path|order|dump|cache_path)|migrations_paths|database_tasks`,
	// Doctrine, Laravel and CakePHP
	`serverVersion|server_version|charset|persistent|default_dbname|dbname_suffix|prefix(_indexes)?|sticky|cacheMetadata|quoteIdentifiers`,
	// Django
	`conn_max_age|conn_health_checks|atomic_requests|disable_server_side_cursors`,
	// Prisma and node-postgres
	`schema|connection_limit|(socket|query)_timeout|pgbouncer|statement_cache_size|max_(idle_)?connection_lifetime|uselibpqcompat`,
	// pgx
	`pool_[\w.]*|default_query_exec_mode|(statement|description)_cache_capacity`,
}, "|") + `)$`)

// isForeign reports whether a parameter means nothing for Spex.
func isForeign(name, value string) bool {
	if name == "gssencmode" {
		return value == "disable" || value == "prefer"
	}
	return foreignParameters.MatchString(name)
}

// isUnknownTLSOption is for a parameter that the driver would pass to the server as a setting.
func isUnknownTLSOption(name string) bool {
	if strings.Contains(name, ".") { // the server takes any such name, as a setting of the application
		return resemblesTLSOption(name)
	}
	return AboutTLS(name) && !strings.EqualFold(name, "ssl_renegotiation_limit")
}

// AboutTLS reports whether the name of a parameter, for any database, seems to be that of an option for TLS, however it is spelt.
func AboutTLS(name string) bool {
	name = strings.ToLower(name)
	return strings.Contains(name, "ssl") || strings.Contains(name, "tls") || resemblesTLSOption(name)
}

var tlsOptions = []string{"ssl", "tls", "usessl", "sslmode", "tlsmode", "sslca", "sslrootcert", "sslcert", "sslkey", "channelbinding"}

func resemblesTLSOption(name string) bool {
	name = Bare(name)
	if strings.Contains(name, "sql") || strings.Contains(name, "ssh") { // such as sql_mode
		return false
	}
	return slices.ContainsFunc(tlsOptions, func(option string) bool { return wording.Distance(name, option) <= 1 })
}

var separators = strings.NewReplacer("-", "", "_", "", ".", "")

// Bare returns a word of a connection string without the case and the separators in which drivers differ.
func Bare(word string) string { return separators.Replace(strings.ToLower(word)) }
