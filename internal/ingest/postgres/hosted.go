package postgres

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// avoidPooler is the remedy for a connection string that leads to a pooler.
const avoidPooler = "name the host and port of PostgreSQL itself, since replication and the lock of spex ingest need sessions of their own"

// A service is a hosted database, where nobody may run ALTER SYSTEM.
type service struct {
	// place says where its settings are, and logical which of them stands for wal_level = logical.
	place, logical string
}

// services has them by a role that each has.
var services = map[string]service{
	"rds_replication":   {"in the parameter group of the RDS instance or Aurora cluster", "rds.logical_replication = 1"},
	"cloudsqlsuperuser": {"in the database flags of the Cloud SQL instance", "cloudsql.logical_decoding = on"},
	"alloydbsuperuser":  {"in the database flags of the AlloyDB instance", "alloydb.logical_decoding = on"},
	"azure_pg_admin":    {"in the server parameters at Azure", "wal_level = logical"},
	"neon_superuser":    {"in the settings of the Neon project", "logical replication to enabled"},
}

// serviceSQL selects the key of a service, or null. AlloyDB may have the role of Cloud SQL too, and comes first.
func serviceSQL() string {
	return "(select min(rolname::text) from pg_roles where rolname in ('" + strings.Join(slices.Sorted(maps.Keys(services)), "', '") + "'))"
}

// howToSet says how a setting is changed on this server. It returns "" if ALTER SYSTEM does it.
func (srv server) howToSet(name, value string) string {
	setting := name + " = " + value
	host, hosted := services[srv.Service]
	switch {
	case hosted && name == "wal_level":
		setting = host.logical
	case !hosted && srv.NoAlterSystem:
		host.place = "where the server's configuration is managed"
	case !hosted:
		return ""
	}
	return fmt.Sprintf("set %s %s", setting, host.place)
}

// slotLimit is the setting that limits the WAL of every slot.
const slotLimit = "max_slot_wal_keep_size"

// howToLimitSlots returns the SQL or the words that limit the slots to 10 GB.
func (srv server) howToLimitSlots() string {
	if how := srv.howToSet(slotLimit, "10240"); how != "" {
		return how
	}
	return alterSystem(slotLimit, "'10GB'") + " SELECT pg_reload_conf(); -- one at a time"
}

// administrator says who may run a script, which may make or drop a role.
func (srv server) administrator(forRole bool) string {
	switch {
	case !forRole:
		return "the owner of the database and its tables"
	case srv.Service != "":
		return "an administrator who owns the tables and may create roles"
	}
	return "a superuser"
}
