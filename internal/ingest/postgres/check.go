package postgres

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// A setup is a database that has passed the checks.
type setup struct {
	server
	tables []*table
	// warnings say what works less well than its owner may think.
	warnings []string
}

// findings are what keeps a database from being read, or from being read without harm.
type findings struct {
	problems, warnings []string
	// repairs must run before publishing: a publication makes the updates of a table without a replica identity fail.
	repairs, publishing []string
	// needsPerson is set if a problem has no statement that is right for everybody.
	needsPerson bool
}

// add notes a problem with the statement that repairs it, or with "".
func (f *findings) add(sql, format string, args ...any) {
	f.problems = append(f.problems, fmt.Sprintf(format, args...))
	f.needsPerson = f.needsPerson || sql == ""
	if sql != "" && !slices.Contains(f.repairs, sql) {
		f.repairs = append(f.repairs, sql)
	}
}

func (f *findings) warn(format string, args ...any) {
	f.warnings = append(f.warnings, fmt.Sprintf(format, args...))
}

// needsSuperuser finds the statements that the owner of a database may not run.
var needsSuperuser = regexp.MustCompile(`^(ALTER SYSTEM|ALTER ROLE|GRANT rds_replication) `)

// err lists the problems, and the statements for the owner. It is nil without problems.
func (f *findings) err(database string) error {
	if len(f.problems) == 0 {
		return nil
	}
	lines := []error{fmt.Errorf("database %q is not ready", database)}
	for _, problem := range f.problems {
		lines = append(lines, errors.New("  - "+problem))
	}
	statements := f.repairs
	if !f.needsPerson {
		statements = append(statements, f.publishing...)
	}
	if len(statements) > 0 {
		who := "its owner"
		if slices.ContainsFunc(statements, needsSuperuser.MatchString) {
			who = "a superuser"
		}
		lines = append(lines, fmt.Errorf("have %s run this, and start again (Spex itself changes nothing there)", who))
	}
	for _, statement := range statements {
		lines = append(lines, errors.New("  "+statement))
	}
	return fatal{errors.Join(lines...)} // the command line escapes all other line breaks
}

// check reads the catalog, and returns a fatal error unless the tables can be read without harm.
// Free slots matter only at a start.
func (s *reader) check(ctx context.Context, d *db, start bool) (*setup, error) {
	srv, err := queryRow[server](ctx, d, serverSQL)
	if err != nil {
		return nil, fmt.Errorf("read the server's settings: %w", err)
	}
	if srv.Version < 150000 {
		return nil, fatal{fmt.Errorf("the server is PostgreSQL %d, and spex ingest needs 15 or later", srv.Version/10000)}
	}
	slots, err := s.slots(ctx, d)
	if err != nil {
		return nil, err
	}
	var f findings
	wanted := 0
	if start {
		wanted = s.slotsWanted(slots)
	}
	f.checkServer(srv, wanted)
	found := &setup{server: srv}
	for _, name := range s.Tables {
		t, err := findTable(ctx, d, name, s.Publication)
		switch {
		case err != nil:
			return nil, err
		case t == nil:
			f.add("", "There is no table %s. Write SCHEMA.TABLE, with capitals where the name has them.", name)
		case t.Kind != "r" && t.Kind != "p":
			f.add("", "%s is a view or a foreign table, whose changes PostgreSQL does not log. Name the table behind it.", t)
		case !slices.ContainsFunc(found.tables, func(other *table) bool { return other.OID == t.OID }):
			f.checkRights(t, srv.Role)
			f.checkIdentity(t)
			found.tables = append(found.tables, t)
		}
	}
	publications, err := query[*publication](ctx, d, publicationSQL, s.Publication)
	if err != nil {
		return nil, fmt.Errorf("look up publication %s: %w", s.Publication, err)
	}
	f.checkPublication(s.Publication, append(publications, nil)[0], found.tables)
	if len(f.publishing) > 0 && len(slots) > 0 && !s.ReadOnly {
		f.problems = append(f.problems, "The slot lacks the changes that were not published. Run 'spex ingest drop-slot' too, so that all rows are read again.")
	}
	found.warnings = f.warnings
	return found, f.err(srv.Database)
}

// checkServer takes the number of slots that must be free.
func (f *findings) checkServer(srv server, wanted int) {
	const restart = " -- then restart PostgreSQL"
	if srv.WALLevel != "logical" {
		f.add("ALTER SYSTEM SET wal_level = logical;"+restart, "wal_level is %s, and must be logical.", srv.WALLevel)
	}
	if srv.MaxSenders == 0 {
		f.add("ALTER SYSTEM SET max_wal_senders = 10;"+restart, "max_wal_senders is 0.")
	}
	if srv.MaxSlots-srv.UsedSlots < wanted {
		f.add(fmt.Sprintf("ALTER SYSTEM SET max_replication_slots = %d;%s", srv.UsedSlots+4, restart),
			"%d of %d replication slots are in use, and the start needs %d more.", srv.UsedSlots, srv.MaxSlots, wanted)
	}
	if !srv.Replicates {
		sql := "ALTER ROLE " + identifier(srv.Role) + " REPLICATION;"
		if srv.RDS {
			sql = "GRANT rds_replication TO " + identifier(srv.Role) + ";"
		}
		f.add(sql, "Role %s may not use replication.", srv.Role)
	}
	for name := range strings.FieldsFuncSeq(srv.SyncStandbys, func(r rune) bool { return strings.ContainsRune(` ,()"`, r) }) {
		if name == "*" || strings.EqualFold(name, srv.Application) {
			f.add("", "synchronous_standby_names has %s, so commits could wait for Spex as if it were a standby. List only the names of the standbys there.", name)
		}
	}
}

func (f *findings) checkRights(t *table, role string) {
	if !t.Usage {
		f.add("GRANT USAGE ON SCHEMA "+identifier(t.Schema)+" TO "+identifier(role)+";", "Role %s may not use the schema of %s.", role, t)
	}
	if !t.Select {
		f.add("GRANT SELECT ON "+t.quoted()+" TO "+identifier(role)+";", "Role %s may not read %s.", role, t)
	}
	if t.RowSecurity {
		f.add("ALTER ROLE "+identifier(role)+" BYPASSRLS;", "Row security may hide rows of %s from role %s.", t, role)
	}
}

// checkIdentity finds what would make PostgreSQL refuse the application's updates and deletes.
func (f *findings) checkIdentity(t *table) {
	if t.Kind == "p" && len(t.Key) == 0 && !t.Published {
		f.add("", "%s is partitioned and has no primary key: once it is published, every UPDATE in a new partition fails. Give it a primary key.", t)
		return
	}
	fails := "once it is published, every UPDATE and DELETE of it fails"
	if t.Published {
		fails = "as it is published, every UPDATE and DELETE of it FAILS NOW"
	}
	for _, p := range t.parts {
		name, full := p.Schema+"."+p.Name, "ALTER TABLE "+p.quoted()+" REPLICA IDENTITY FULL;"
		switch {
		case p.Unlogged:
			f.add("", "%s is unlogged, so PostgreSQL does not log its changes.", name)
		case p.Full && t.Listed:
			f.add("", "%s has REPLICA IDENTITY FULL and a column list: %s. Publish all its columns.", name, fails)
		case p.Full:
		case len(p.Identity) == 0 && t.Listed:
			f.add("", "%s has a column list and no replica identity: %s. Give it a primary key.", name, fails)
		case len(p.Identity) == 0:
			f.add(full, "%s has no primary key that serves as its replica identity: %s.", name, fails)
		case t.Listed && len(without(p.Identity, t.Columns)) > 0:
			f.add("", "The column list of %s lacks %s of its key: %s. Add that to the list.", name, without(p.Identity, t.Columns)[0], fails)
		case len(without(t.FilterColumns, p.Identity)) > 0:
			f.add("", "The row filter of %s reads %s, which is not in its key: %s. Filter with 'when' in the mapping.", name, without(t.FilterColumns, p.Identity)[0], fails)
		case t.Identity == "f":
			f.warn("REPLICA IDENTITY FULL of %s does not reach its partition %s, whose updates have no e.before. For that, run: %s", t, name, full)
		}
	}
}

// without returns the names that are not among the others.
func without(names, others []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(others, name) })
}

// checkPublication takes nil for a publication that does not exist.
func (f *findings) checkPublication(name string, p *publication, tables []*table) {
	var missing, quoted []string
	needsRoot := false
	for _, t := range tables {
		needsRoot = needsRoot || t.Kind == "p"
		if !t.Published && !t.PartsPublished {
			// Without ONLY, the tables that inherit from it would be published unchecked.
			missing, quoted = append(missing, t.String()), append(quoted, "ONLY "+t.quoted())
		}
	}
	publish := func(sql, format string, args ...any) {
		f.problems, f.publishing = append(f.problems, fmt.Sprintf(format, args...)), append(f.publishing, sql)
	}
	if p == nil {
		publish("CREATE PUBLICATION "+identifier(name)+" FOR TABLE "+strings.Join(quoted, ", ")+" WITH (publish_via_partition_root = true);",
			"There is no publication %s.", name)
		return
	}
	alter := "ALTER PUBLICATION " + identifier(name)
	if len(missing) > 0 {
		publish(alter+" ADD TABLE "+strings.Join(quoted, ", ")+";", "Publication %s lacks %s.", name, strings.Join(missing, ", "))
	}
	if needsRoot && !p.ViaRoot {
		publish(alter+" SET (publish_via_partition_root = true);",
			"Publication %s sends the changes of partitions under their own names. If others read it too, name a new publication in the mapping instead.", name)
	}
	if !p.Inserts || !p.Updates {
		// Its other tables may have no replica identity.
		f.add("", "Publication %s leaves out inserts or updates. Name a new publication in the mapping.", name)
	}
	if !p.Deletes || !p.Truncates {
		f.warn("publication %s leaves out DELETE or TRUNCATE, so the instances of such rows stay", name)
	}
}
