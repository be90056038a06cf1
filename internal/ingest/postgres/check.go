package postgres

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/text/wording"
)

// A setup is a database that has passed the checks.
type setup struct {
	server
	tables []*table
	// warnings say what works less well than its owner may think.
	warnings []string
	// unread says which rows of the tables are never read, or is empty.
	unread string
}

// findings are what keeps a database from being read, or from being read without harm.
type findings struct {
	problems, warnings []string
	// repairs must run before publishing: a publication makes the updates of a table without a replica identity fail.
	repairs, publishing []string
	// needsPerson is set if a problem has no statement that is right for everybody.
	needsPerson bool
	// unmet counts the problems that are needs of the mapping.
	unmet int

	// version is the server's. publication is nil if there is none with the name.
	version         int
	publicationName string
	publication     *publication
	// wantsStored is set if the publication is to send stored generated columns.
	wantsStored bool
}

// add notes a problem with the statement that repairs it, or with "".
func (f *findings) add(sql, format string, args ...any) {
	if problem := fmt.Sprintf(format, args...); !slices.Contains(f.problems, problem) {
		f.problems = append(f.problems, problem)
	}
	f.needsPerson = f.needsPerson || sql == ""
	if sql != "" && !slices.Contains(f.repairs, sql) {
		f.repairs = append(f.repairs, sql)
	}
}

func (f *findings) warn(format string, args ...any) {
	if warning := fmt.Sprintf(format, args...); !slices.Contains(f.warnings, warning) {
		f.warnings = append(f.warnings, warning)
	}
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
	who := "its owner"
	if len(statements) > 0 {
		if slices.ContainsFunc(statements, needsSuperuser.MatchString) {
			who = "a superuser"
		}
		lines = append(lines, fmt.Errorf("have %s run this, and start again (Spex itself changes nothing there)", who))
	}
	for _, statement := range statements {
		lines = append(lines, errors.New("  "+statement))
	}
	return fatal{&NotReady{f.problems, statements, who, f.needsPerson, lines}} // the command line escapes all other line breaks
}

// check reads the catalog, and returns a fatal error unless the tables can be read without harm.
// Free slots matter only at a start. Later on, a database that only lacks what the mapping needs is waited for.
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
	publications, err := query[*publication](ctx, d, publicationSQL, s.Publication)
	if err != nil {
		return nil, fmt.Errorf("look up publication %s: %w", s.Publication, err)
	}
	f := findings{version: srv.Version, publicationName: s.Publication, publication: append(publications, nil)[0]}
	wanted := 0
	if start {
		wanted = s.slotsWanted(slots)
	}
	f.checkServer(srv, wanted)
	if srv.Backend != d.conn.PID() {
		f.warn("%s leads to a pooler or proxy, such as PgBouncer: %s", s.URLEnv, avoidPooler)
	}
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
			found.tables = append(found.tables, t)
		}
	}
	f.checkNeeds(s.Needs, found.tables)
	for _, t := range found.tables {
		f.checkIdentity(t)
	}
	f.checkPublication(found.tables)
	found.unread = f.checkUnread(found.tables)
	if len(f.publishing) > 0 && len(slots) > 0 && !s.ReadOnly && !s.remembers() {
		f.problems = append(f.problems, "The slot lacks the changes that were not published. Run 'spex ingest drop-slot' too, so that all rows are read again.")
	}
	found.warnings = f.warnings
	if s.connected && f.unmet > 0 && f.unmet == len(f.problems) {
		return nil, unmet{f.problems, f.repairs}
	}
	if len(f.problems) == 0 {
		s.tell(found)
	}
	return found, f.err(srv.Database)
}

// tell logs the warnings that are new in this run, and keeps what is not read for the status.
func (s *reader) tell(found *setup) {
	for _, text := range found.warnings {
		if _, said := s.warned.LoadOrStore(text, true); !said {
			s.Log.Warn(text)
		}
	}
	s.unread.Store(found.unread)
}

// checkServer takes the number of slots that must be free.
func (f *findings) checkServer(srv server, wanted int) {
	set := func(name string, value any, format string, args ...any) {
		if how := srv.howToSet(name, fmt.Sprint(value)); how != "" {
			f.problems = append(f.problems, fmt.Sprintf(format, args...)+" To change that, "+how+", and restart the server.")
		} else {
			f.add(fmt.Sprintf("ALTER SYSTEM SET %s = %v; -- then restart PostgreSQL", name, value), format, args...)
		}
	}
	if srv.WALLevel != "logical" {
		set("wal_level", "logical", "wal_level is %s, and must be logical.", srv.WALLevel)
	}
	if srv.MaxSenders == 0 {
		set("max_wal_senders", 10, "max_wal_senders is 0.")
	}
	if srv.MaxSlots-srv.UsedSlots < wanted {
		set("max_replication_slots", srv.UsedSlots+4, "%d of %d replication slots are in use, and the start needs %d more.", srv.UsedSlots, srv.MaxSlots, wanted)
	}
	if srv.Version >= 170000 && srv.Standbys && !srv.Guarded {
		f.warn("synchronized_standby_slots is empty, so Spex may read changes that a standby lacks, and a failover then leaves a gap. Name the slots of the standbys there")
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

// checkUnread returns what it says of the rows that seem to be in the tables, and are in others.
func (f *findings) checkUnread(tables []*table) string {
	var notes []string
	for _, t := range tables {
		var names []string
		for _, other := range t.Unread {
			if !slices.ContainsFunc(tables, func(t *table) bool { return t.OID == other.OID }) {
				names = append(names, other.Name)
			}
		}
		switch {
		case len(names) == 0:
		case t.Kind == "p":
			notes = append(notes, fmt.Sprintf("the rows in the foreign partitions of %s are not read (%s): PostgreSQL does not log their changes", t, wording.List(names, "and")))
		default:
			notes = append(notes, fmt.Sprintf("the rows in the tables that inherit from %s are not read (%s): add them to tables in the mapping", t, wording.List(names, "and")))
		}
	}
	f.warnings = append(f.warnings, notes...)
	return strings.Join(notes, "; ")
}

// without returns the names that are not among the others.
func without(names, others []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(others, name) })
}

func (f *findings) checkPublication(tables []*table) {
	name, p := f.publicationName, f.publication
	var missing, quoted []string
	needsRoot := false
	for _, t := range tables {
		needsRoot = needsRoot || t.Kind == "p"
		if !t.Published && t.Member && t.Partition && p.ViaRoot {
			f.add("", "%s is a partition, whose changes publication %s sends under the name of the table above it. Name that table in the mapping.", t, name)
		}
		if !t.Published && !t.Member {
			// Without ONLY, the tables that inherit from it would be published unchecked.
			missing, quoted = append(missing, t.String()), append(quoted, "ONLY "+t.quoted())
		}
	}
	publish := func(sql, format string, args ...any) {
		f.problems, f.publishing = append(f.problems, fmt.Sprintf(format, args...)), append(f.publishing, sql)
	}
	if p == nil {
		options := "publish_via_partition_root = true"
		if f.wantsStored {
			options += ", " + publishStored
		}
		publish("CREATE PUBLICATION "+identifier(name)+" FOR TABLE "+strings.Join(quoted, ", ")+" WITH ("+options+");", "There is no publication %s.", name)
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
