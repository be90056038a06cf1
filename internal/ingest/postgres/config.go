package postgres

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// Config is the part "postgres" of a mapping.
type Config struct {
	// URLEnv names the environment variable with the connection string. The default is DATABASE_URL.
	URLEnv string `yaml:"url_env"`
	// Tables has names as the catalog spells them, with or without a schema.
	Tables []string `yaml:"tables"`
	// Publication and Slot default to spex_ and the name of the mapping, with _ for -.
	Publication string `yaml:"publication"`
	Slot        string `yaml:"slot"`
	// Values is canonical or printed, and says how char(n), citext and money are read. By default a mapping stays as it began.
	Values string `yaml:"values"`
}

var (
	variableName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)
	settingName  = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_.]*$`)
	slotName     = regexp.MustCompile(`^[a-z0-9_]{1,63}$`)
)

// withDefaults returns the checked configuration of the mapping with this name.
func (c Config) withDefaults(name string) (Config, error) {
	name = "spex_" + strings.ReplaceAll(name, "-", "_")
	c.URLEnv, c.Publication, c.Slot = cmp.Or(c.URLEnv, "DATABASE_URL"), cmp.Or(c.Publication, name), cmp.Or(c.Slot, name)
	switch {
	case !variableName.MatchString(c.URLEnv):
		return c, errors.New("url_env takes the name of an environment variable, such as DATABASE_URL, and not its value")
	case len(c.Tables) == 0:
		return c, errors.New("tables is empty: name at least one, as in tables: [public.orders]")
	case !slotName.MatchString(c.Slot):
		return c, fmt.Errorf("slot %q: a name has 1 to 63 of a-z, 0-9 and _", c.Slot)
	case c.Values != "" && c.Values != valuesCanonical && c.Values != valuesPrinted:
		return c, fmt.Errorf("values %q: write canonical or printed", c.Values)
	case len(c.Publication) > 63:
		return c, fmt.Errorf("publication %q: a name has at most 63 bytes", c.Publication)
	}
	return c, nil
}

// sessionSettings make values look the same on every server, and lift the limits that a
// role may have for the queries of an application.
var sessionSettings = map[string]string{
	"client_encoding": "UTF8", "DateStyle": "ISO", "TimeZone": "UTC", "IntervalStyle": "iso_8601", "bytea_output": "hex",
	"extra_float_digits": "3", "standard_conforming_strings": "on", "statement_timeout": "0", "lock_timeout": "0", "jit": "off",
}

// defaultSettings end what a frozen or vanished copy holds: its lock, its slot and its
// snapshot, which keeps VACUUM from its work. The connection string may replace them.
var defaultSettings = map[string]string{
	"application_name": "spex_ingest", "idle_session_timeout": "1min", "wal_sender_timeout": "1min", "idle_in_transaction_session_timeout": "2min",
}

// ParseURL reads a connection string. Its errors quote nothing, and it refuses a string in
// which a part of the password may have been taken for something that later errors quote.
func ParseURL(variable, text string) (*pgconn.Config, error) {
	if text == "" {
		return nil, fmt.Errorf("the environment variable %s is empty: set it to postgres://USER:PASSWORD@HOST:5432/DATABASE", variable)
	}
	text = foreignScheme.ReplaceAllLiteralString(text, "postgres://")
	malformed := fmt.Errorf("the environment variable %s is no valid connection string, or names a file that cannot be read: write "+
		"postgres://USER:PASSWORD@HOST:5432/DATABASE, with %%40 for @, %%2F for /, %%3F for ?, %%23 for # and %%25 for %% in a name or password", variable)
	if _, rest, isURL := strings.Cut(text, "://"); isURL && strings.HasPrefix(text, "postgres") {
		if at := strings.LastIndexByte(rest, '@'); at >= 0 && strings.ContainsAny(rest[:at], "@/?#") {
			return nil, malformed
		}
	}
	c, err := pgconn.ParseConfig(text)
	if err != nil || hasPassword(c.Host+c.User+c.Database) {
		return nil, malformed
	}
	for name, value := range c.RuntimeParams {
		switch {
		case hasPassword(value):
			return nil, malformed
		case isForeign(name, value):
			delete(c.RuntimeParams, name)
		case isUnknownTLSOption(name): // the server would refuse it only after it has got the password
			return nil, fmt.Errorf("the environment variable %s has an unknown parameter for TLS: write sslmode, sslrootcert, sslcert or sslkey", variable)
		case !settingName.MatchString(name):
			return nil, malformed
		}
	}
	c.ConnectTimeout = cmp.Or(c.ConnectTimeout, answerTime)
	c.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsPrimary
	return c, nil
}

// parseURL is ParseURL with the settings that replication needs. A pooler refuses them.
func parseURL(variable, text string) (*pgconn.Config, error) {
	c, err := ParseURL(variable, text)
	if err != nil {
		return nil, err
	}
	settings := maps.Clone(defaultSettings)
	maps.Copy(settings, c.RuntimeParams)
	for name, value := range sessionSettings {
		maps.DeleteFunc(settings, func(other, _ string) bool { return strings.EqualFold(other, name) })
		settings[name] = value
	}
	c.RuntimeParams = settings
	return c, nil
}

func hasPassword(text string) bool { return strings.Contains(strings.ToLower(text), "password=") }
