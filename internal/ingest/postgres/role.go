package postgres

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// An ownRole is the role that the printed SQL makes for one mapping. No other role is ever given a right: the application may use it.
type ownRole struct {
	Name                             string
	Exists, Replicates, BypassesRows bool
	// Grants are the rights that it has in this database.
	Grants []grant
}

// A grant is a right on the database (both names are empty), on a schema (Table is empty), or on a table.
type grant struct{ Schema, Table string }

// sql returns the right as GRANT and REVOKE write it.
func (g grant) sql(database string) string {
	switch {
	case g.Schema == "":
		return "CONNECT ON DATABASE " + printedName(database)
	case g.Table == "":
		return "USAGE ON SCHEMA " + printedName(g.Schema)
	}
	return "SELECT ON " + printedTable(g.Schema, g.Table)
}

// roleNote is the comment by which Spex knows its role.
func (c Config) roleNote(database string) string {
	return fmt.Sprintf("Only for spex ingest: slot %s of database %s.", c.Slot, database)
}

// ownRoleSQL takes the comment. It passes over a role that has come to serve others: one that owns or writes something, or has members.
const ownRoleSQL = `
select rolname as name, true as exists, rolbypassrls as bypassesrows,
  rolreplication or coalesce(pg_has_role(r.oid, to_regrole('rds_replication'), 'member'), false) as replicates,
  array(select json_build_object('schema', s, 'table', t) from (
    select '', '' from pg_database, aclexplode(datacl) a where datname = current_database() and a.grantee = r.oid
    union select nspname::text, '' from pg_namespace, aclexplode(nspacl) a where a.grantee = r.oid
    union select nspname::text, relname::text from pg_class c join pg_namespace n on n.oid = relnamespace, aclexplode(relacl) a
      where a.grantee = r.oid) g(s, t) order by s, t) as grants
from pg_roles r where shobj_description(r.oid, 'pg_authid') = $1
  and not exists (select from pg_shdepend where refobjid = r.oid and deptype = 'o')
  and not exists (select from pg_class, aclexplode(relacl) a where a.grantee = r.oid and a.privilege_type <> 'SELECT')
  and not exists (select from pg_auth_members where roleid = r.oid and not admin_option)
  and not exists (select from pg_auth_members where member = r.oid and roleid::regrole::text !~ '^rds_')
order by rolname <> current_user, rolname`

// findOwnRole returns the mapping's role, or a role that does not exist yet and has a free name.
func (s *reader) findOwnRole(ctx context.Context, d *db, database string) (ownRole, error) {
	found, err := query[ownRole](ctx, d, ownRoleSQL, s.roleNote(database))
	if err != nil {
		return ownRole{}, fmt.Errorf("look for the role of Spex: %w", err)
	}
	if len(found) > 0 {
		return found[0], nil
	}
	base := fmt.Sprintf("spex_%.50s", strings.TrimPrefix(s.Slot, "spex_"))
	taken, err := queryRow[struct{ Names []string }](ctx, d, "select array(select rolname from pg_roles where starts_with(rolname, $1)) as names", base)
	if err != nil {
		return ownRole{}, fmt.Errorf("list the roles: %w", err)
	}
	name := base
	for n := 2; slices.Contains(taken.Names, name); n++ {
		name = fmt.Sprint(base, "_", n)
	}
	return ownRole{Name: name}, nil
}

// accessSQL takes tables as a JSON list of grants, and says what a role without rights can do with each.
const accessSQL = `
select nspname as schema, relname as table, relrowsecurity as rowsecurity, has_schema_privilege('public', n.oid, 'usage') as usage,
  has_database_privilege('public', current_database(), 'connect') as connect
from json_array_elements($1::json) with ordinality wanted(name, place) join pg_namespace n on nspname = wanted.name ->> 'Schema'
  join pg_class c on relnamespace = n.oid and relname = (wanted.name ->> 'Table')::name order by place`

// equipRole adds the statements that let the role read the tables, and notes its new rights in the role.
func (s *reader) equipRole(ctx context.Context, d *db, found *setup, role *ownRole, out *script) error {
	var tables []grant
	for _, t := range found.tables {
		tables = append(tables, grant{t.Schema, t.Name})
	}
	if s.Sampling != nil {
		for _, t := range s.Sampling.Consulted {
			tables = append(tables, grant{t.Schema, t.Name})
		}
	}
	list, err := json.Marshal(tables)
	if err != nil {
		return err
	}
	access, err := query[struct {
		grant
		RowSecurity, Usage, Connect bool
	}](ctx, d, accessSQL, string(list))
	if err != nil {
		return fmt.Errorf("look up the rights on the tables: %w", err)
	}
	var wanted []grant
	rowSecurity := false
	for _, a := range access {
		if !a.Connect {
			wanted = append(wanted, grant{})
		}
		if !a.Usage {
			wanted = append(wanted, grant{Schema: a.Schema})
		}
		wanted = append(wanted, a.grant)
		rowSecurity = rowSecurity || a.RowSecurity
	}

	name, attributes := printedName(role.Name), ""
	if !role.Replicates && !found.RDS {
		attributes += " REPLICATION"
	}
	if rowSecurity && !role.BypassesRows {
		attributes += " BYPASSRLS"
	}
	switch {
	case !role.Exists:
		// If somebody has taken the name meanwhile, the script fails here, and grants nothing.
		out.add("CREATE ROLE %s LOGIN%s;", name, attributes)
		out.add("COMMENT ON ROLE %s IS %s;", name, printedText(s.roleNote(found.Database)))
	case attributes != "":
		out.add("ALTER ROLE %s%s;", name, attributes)
	}
	if !role.Replicates && found.RDS {
		out.add("GRANT rds_replication TO %s;", name)
	}
	for _, g := range wanted {
		if !slices.Contains(role.Grants, g) {
			out.add("GRANT %s TO %s;", g.sql(found.Database), name)
			role.Grants = append(role.Grants, g)
		}
	}
	role.Exists = true
	return nil
}

// tlsSetting finds the parameters of a connection string that say how to trust the server. They are no secrets.
var tlsSetting = regexp.MustCompile(`(?:^|[?&\s])(sslmode=(?:disable|allow|prefer|require|verify-ca|verify-full)|sslrootcert=[\w./%-]+)`)

// urlFor returns the mapping's connection string with another user, such as NAME:PASSWORD.
func (s *reader) urlFor(user, database string) string {
	var hosts, parameters []string
	for _, c := range hostsOf(s.url) {
		port := strconv.Itoa(int(c.Port))
		if strings.HasPrefix(c.Host, "/") {
			parameters = []string{"host=" + url.PathEscape(c.Host), "port=" + port}
			break
		}
		hosts = append(hosts, net.JoinHostPort(c.Host, port))
	}
	parameters = append(parameters, s.tlsSettings...)
	text := "postgres://" + user + "@" + strings.Join(hosts, ",") + "/" + url.PathEscape(database)
	if len(parameters) > 0 {
		text += "?" + strings.Join(parameters, "&")
	}
	return text
}

// tlsSettingsOf returns the parameters that urlFor keeps, each as NAME=VALUE.
func tlsSettingsOf(connection string) (settings []string) {
	for _, match := range tlsSetting.FindAllStringSubmatch(connection, -1) {
		settings = append(settings, match[1])
	}
	return settings
}
