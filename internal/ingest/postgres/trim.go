package postgres

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// A Trim takes back what the printed SQL has prepared, and a mapping does not need.
type Trim struct {
	// Tables has the names of the tables that it changes, without their schemas.
	Tables []string
	// SQL is a script with its comments, or "" if there is nothing to take back.
	SQL string
}

// A Trimmer is the source that New returns.
type Trimmer interface {
	// Trim only reads the catalog. It leaves a publication alone that the printed SQL has not made.
	Trim(ctx context.Context) (Trim, error)
}

// membersSQL takes a publication.
const membersSQL = `
select c.oid::int8, nspname as schema, relname as name from pg_publication_rel join pg_publication p on p.oid = prpubid
  join pg_class c on c.oid = prrelid join pg_namespace n on n.oid = relnamespace where pubname = $1 order by 2, 3`

// Trim implements Trimmer.
func (s *reader) Trim(ctx context.Context) (trim Trim, err error) {
	conn, err := s.connect(ctx, false)
	if err != nil {
		return trim, err
	}
	defer hangUp(conn)
	d := &db{conn: conn}
	srv, err := queryRow[server](ctx, d, serverSQL)
	if err != nil {
		return trim, fmt.Errorf("read the server's settings: %w", err)
	}
	p, err := s.findPublication(ctx, d)
	if err != nil {
		return trim, err
	}
	known, err := s.readFootprint(ctx, d, srv.Database, p)
	if err != nil || !known.ownsPublication {
		return trim, err
	}
	members, err := query[part](ctx, d, membersSQL, s.Publication)
	if err != nil {
		return trim, fmt.Errorf("list the tables of publication %s: %w", s.Publication, err)
	}
	var changes script
	noted := fmt.Sprintf("SELECT FROM pg_publication WHERE pubname = %s AND obj_description(oid, 'pg_publication') <> %s", printedText(s.Publication), printedText(p.Note))
	changes.refuseIf(noted, "This SQL has run already, or the database was prepared again since it was written.")
	var restored []formerIdentity
	var kept []string
	for _, member := range members {
		t, err := findTable(ctx, d, member.Schema+"."+member.Name, s.Publication)
		if err != nil {
			return trim, err
		}
		if t == nil {
			continue
		}
		formers := known.identitiesOf(t)
		switch {
		case !slices.Contains(s.Tables, t.String()) && !slices.Contains(s.Tables, t.Name):
			changes.add("ALTER PUBLICATION %s DROP TABLE ONLY %s;", printedName(s.Publication), printedTable(t.Schema, t.Name))
		case len(formers) == 1 && s.doesWithout(t, formers[0]):
			formers[0].Publications = append(slices.Clone(formers[0].Publications), s.Publication)
		default:
			continue
		}
		trim.Tables = append(trim.Tables, t.Name)
		restored = append(restored, formers...)
		for _, p := range t.parts {
			if p.Full && !known.has(p) {
				kept = append(kept, fmt.Sprintf("%s.%s keeps REPLICA IDENTITY FULL: Spex has no note of another one.", p.Schema, p.Name))
			}
		}
		known.identities = slices.DeleteFunc(known.identities, t.has)
	}
	if len(trim.Tables) == 0 {
		return trim, nil
	}
	changes.add("COMMENT ON PUBLICATION %s IS %s;", printedName(s.Publication), printedText(known.note()))
	restoreIdentities(&changes, restored)
	lines := commented(
		fmt.Sprintf("Takes back what was prepared in database %q, and what the mapping does not need. It changes no row.", srv.Database),
		fmt.Sprintf("Have %s run it, with autocommit on, before or after spex ingest has started.", srv.administrator(false)),
		"If spex ingest still runs with an earlier mapping, restart it with the new one first.",
		"It is one statement: after an error nothing has changed. If it gives up on a lock, run it again.",
		"Afterwards, 'spex ingest drop-slot' prints the SQL that undoes the rest.")
	trim.SQL = strings.Join(slices.Concat(lines, changes.lines(), commented(kept...)), "\n")
	return trim, nil
}

// has reports whether a former identity is that of the table, or of one of its partitions.
func (t *table) has(former formerIdentity) bool {
	is := func(p part) bool { return p.Schema == former.Schema && p.Name == former.Table }
	return is(part{Schema: t.Schema, Name: t.Name}) || slices.ContainsFunc(t.parts, is)
}

// identitiesOf returns those of a table and its partitions.
func (f *footprint) identitiesOf(t *table) (formers []formerIdentity) {
	for _, former := range f.identities {
		switch {
		case former.Schema == t.Schema && former.Table == t.Name: // queries lock the root before its partitions
			formers = slices.Insert(formers, 0, former)
		case t.has(former):
			formers = append(formers, former)
		}
	}
	return formers
}

// doesWithout reports whether the mapping and the application's writes lose nothing if a published table gets its former identity.
func (s *reader) doesWithout(t *table, former formerIdentity) bool {
	wasKey := former.Index == "" && !former.Nothing && len(t.Primary) > 0
	if !wasKey || t.Kind == "p" || t.Filter != "" {
		return false
	}
	for _, n := range s.Needs {
		isOwn := n.Table == "" || n.Table == t.Name || n.Table == t.String()
		if isOwn && n.Old && !slices.Contains(t.Primary, n.Column) {
			return false
		}
	}
	return true
}
