package postgres

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/ingest/source"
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
	// spared has the columns that are gone, and that serve only diagnoses.
	spared []source.Column
}

// findings are what keeps a database from being read, or from being read without harm.
type findings struct {
	problems, warnings []string
	repairs            repairs
	// needsPerson is set if a problem has no statement that is right for everybody.
	needsPerson bool
	// unmet counts the problems that are needs of the mapping.
	unmet int
	// underWay is set if the mapping has begun to read the database.
	underWay bool

	// version is the server's. publication is nil if there is none with the name.
	version         int
	publicationName string
	publication     *publication
	// wantsStored is set if the publication is to send stored generated columns.
	wantsStored bool
}

// note notes a problem that the repairs solve.
func (f *findings) note(format string, args ...any) {
	if problem := fmt.Sprintf(format, args...); !slices.Contains(f.problems, problem) {
		f.problems = append(f.problems, problem)
	}
}

// add notes a problem that is left to a person.
func (f *findings) add(format string, args ...any) {
	f.note(format, args...)
	f.needsPerson = true
}

func (f *findings) warn(format string, args ...any) {
	if warning := fmt.Sprintf(format, args...); !slices.Contains(f.warnings, warning) {
		f.warnings = append(f.warnings, warning)
	}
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
	p, err := s.findPublication(ctx, d)
	if err != nil {
		return nil, err
	}
	f := findings{version: srv.Version, publicationName: s.Publication, publication: p}
	f.underWay = s.connected || len(slots) > 0 && !s.ReadOnly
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
			f.add("There is no table %s. Write SCHEMA.TABLE, with capitals where the name has them.", name)
		case t.Kind != "r" && t.Kind != "p":
			f.add("%s is a view or a foreign table, whose changes PostgreSQL does not log. Name the table behind it.", t)
		case !slices.ContainsFunc(found.tables, func(other *table) bool { return other.OID == t.OID }):
			if err := s.excuseRowSecurity(ctx, d, &f, t, len(slots) > 0); err != nil {
				return nil, err
			}
			f.checkRights(t, srv.Role)
			found.tables = append(found.tables, t)
		}
	}
	found.spared = s.findSpared(ctx, found.tables)
	f.checkNeeds(s.Needs, found.tables, found.spared...)
	for _, t := range found.tables {
		f.checkIdentity(t)
		if err := f.checkNarrowedPartitions(ctx, d, t); err != nil {
			return nil, err
		}
	}
	f.checkPublication(found.tables)
	found.unread = f.checkUnread(found.tables)
	publishes := len(f.repairs.unpublished) > 0 || f.repairs.viaRoot
	slotMissesChanges := publishes && len(slots) > 0
	if slotMissesChanges && !s.ReadOnly && !s.remembers() {
		f.problems = append(f.problems, "The slot lacks the changes that were not published. Run 'spex ingest drop-slot' too, so that all rows are read again.")
	}
	found.warnings = f.warnings
	hasFitted := s.connected || s.stoodBy
	if hasFitted && f.unmet > 0 && f.unmet == len(f.problems) {
		return nil, unmet{problems: f.problems, hasSQL: !f.needsPerson}
	}
	if len(f.problems) == 0 {
		s.tell(found)
		return found, nil
	}
	prepared, err := s.prepare(ctx, d, found, &f)
	if err != nil {
		return nil, err
	}
	return found, fatal{prepared.notReady(&f)}
}

// findPublication returns nil if the mapping's publication does not exist.
func (s *reader) findPublication(ctx context.Context, d *db) (*publication, error) {
	found, err := query[*publication](ctx, d, publicationSQL, s.Publication)
	if err != nil {
		return nil, fmt.Errorf("look up publication %s: %w", s.Publication, err)
	}
	return append(found, nil)[0], nil
}

// tell logs the warnings that are new in this run, and keeps what is not read for the status.
func (s *reader) tell(found *setup) {
	for _, text := range found.warnings {
		s.warnOnce(text)
	}
	s.unread.Store(found.unread)
}

// checkServer takes the number of slots that must be free.
func (f *findings) checkServer(srv server, wanted int) {
	set := func(name string, was, value any, format string, args ...any) {
		if how := srv.howToSet(name, fmt.Sprint(value)); how != "" {
			f.problems = append(f.problems, fmt.Sprintf(format, args...)+" To change that, "+how+", and restart the server.")
		} else {
			f.note(format, args...)
			f.repairs.settings = append(f.repairs.settings, setting{name, fmt.Sprint(value), fmt.Sprint(was)})
		}
	}
	if srv.WALLevel != "logical" {
		set("wal_level", srv.WALLevel, "logical", "wal_level is %s, and must be logical.", srv.WALLevel)
	}
	if srv.MaxSenders == 0 {
		set("max_wal_senders", 0, 10, "max_wal_senders is 0.")
	}
	if srv.MaxSlots-srv.UsedSlots < wanted {
		set("max_replication_slots", srv.MaxSlots, srv.UsedSlots+4, "%d of %d replication slots are in use, and the start needs %d more.", srv.UsedSlots, srv.MaxSlots, wanted)
	}
	if srv.Version >= 170000 && srv.Standbys && !srv.Guarded {
		f.warn("synchronized_standby_slots is empty, so Spex may read changes that a standby lacks, and a failover then leaves a gap. Name the slots of the standbys there")
	}
	if !srv.Replicates {
		f.lackRight("Role %s may not use replication.", srv.Role)
	}
	for name := range strings.FieldsFuncSeq(srv.SyncStandbys, func(r rune) bool { return strings.ContainsRune(` ,()"`, r) }) {
		if name == "*" || strings.EqualFold(name, srv.Application) {
			f.add("synchronous_standby_names has %s, so commits could wait for Spex as if it were a standby. List only the names of the standbys there.", name)
		}
	}
}

func (f *findings) checkRights(t *table, role string) {
	if !t.Usage {
		f.lackRight("Role %s may not use the schema of %s.", role, t)
	}
	if !t.Select {
		f.lackRight("Role %s may not read %s.", role, t)
	}
	if t.RowSecurity {
		f.lackRight("Row security may hide rows of %s from role %s.", t, role)
	}
}

// lackRight notes a problem that a role for Spex solves.
func (f *findings) lackRight(format string, args ...any) {
	f.note(format, args...)
	f.repairs.role = true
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
	var missing []string
	needsRoot := false
	for _, t := range tables {
		needsRoot = needsRoot || t.Kind == "p"
		if !t.Published && t.Member && t.Partition && p.ViaRoot {
			f.add("%s is a partition, whose changes publication %s sends under the name of the table above it. Name that table in the mapping.", t, name)
		}
		if !t.Published && !t.Member {
			missing = append(missing, t.String())
			f.repairs.unpublished = append(f.repairs.unpublished, t)
		}
	}
	if p == nil {
		f.note("There is no publication %s.", name)
		return
	}
	ifShared := " If others read it too, name a new publication in the mapping instead."
	if _, own := p.formerIdentities(); own {
		ifShared = ""
	}
	if len(missing) > 0 {
		f.note("Publication %s lacks %s.%s", name, strings.Join(missing, ", "), ifShared)
	}
	if needsRoot && !p.ViaRoot {
		f.note("Publication %s sends the changes of partitions under their own names.%s", name, ifShared)
		f.repairs.viaRoot = true
	}
	if !p.Inserts || !p.Updates {
		// Its other tables may have no replica identity.
		f.add("Publication %s leaves out inserts or updates. Name a new publication in the mapping.", name)
	}
	if !p.Deletes || !p.Truncates {
		f.warn("publication %s leaves out DELETE or TRUNCATE, so the instances of such rows stay", name)
	}
}
