package postgres

import (
	"context"
	"fmt"
	"slices"
)

// PostgreSQL refuses every UPDATE and DELETE of a table unless each of its publications sends the whole replica identity. This file
// finds out where that is so, or would be after a statement that is printed.

// publishStored is the option of a publication that sends stored generated columns.
const publishStored = "publish_generated_columns = stored"

// checkIdentity finds what would make PostgreSQL refuse the application's updates and deletes, and asks for the old rows that the
// mapping needs.
func (f *findings) checkIdentity(t *table) {
	fails := "once it is published, every UPDATE and DELETE of it fails"
	if t.Published || t.Member {
		fails = "as it is published, every UPDATE and DELETE of it FAILS NOW"
	}
	if t.Kind == "p" && !f.checkNewPartitions(t) {
		return
	}
	for _, p := range t.parts {
		name := p.Schema + "." + p.Name
		if p.Unlogged {
			f.add("%s is unlogged, so PostgreSQL does not log its changes. Run ALTER TABLE with SET LOGGED on it, which rewrites it under a lock.", name)
			continue
		}
		if !p.Full && len(p.Identity) == 0 {
			f.makeFull(t, p, fmt.Sprintf("%s has no primary key that serves as its replica identity: %s.", name, fails), "Give it a primary key.")
			continue
		}
		if flaw, remedy := f.flaw(t, p); flaw != "" {
			f.add("%s %s: %s. %s", name, flaw, fails, remedy)
			continue
		}
		if column := f.generatedIn(t, p, "s"); column != "" && !t.Listed {
			f.sendStored("The replica identity of %s has the generated column %s, which publication %s leaves out: %s.", name, column, f.publicationName, fails)
			f.hurryStored(t)
		}
		f.wantsStored = f.wantsStored || p.Full && f.version >= 180000 // so that a migration may add such a column
		if need, lacking := t.lacksOld(p); lacking {
			if f.excuses(t, p) {
				continue
			}
			before := len(f.problems)
			f.makeFull(t, p, fmt.Sprintf("%s needs the old value of %s, which the replica identity of %s lacks.", need.Place, need.Column, name),
				"Change that, or do without the old value.")
			f.unmet += len(f.problems) - before
		} else if !p.Full && t.Identity == "f" {
			f.warn("REPLICA IDENTITY FULL of %s does not reach its partition %s, whose updates have no e.before", t, name)
		}
	}
}

// narrowedSQL takes a table and a publication, and finds the partitions that have a column list or a row filter of their own there.
const narrowedSQL = `
select nspname || '.' || relname as name from pg_publication_rel join pg_publication b on b.oid = prpubid
  join pg_class c on c.oid = prrelid join pg_namespace n on n.oid = relnamespace
where pubname = $2 and (pubupdate or pubdelete) and (prattrs is not null or prqual is not null)
  and c.oid <> $1::oid and $1::oid in (select relid::oid from pg_partition_ancestors(c.oid)) order by 1`

// checkNarrowedPartitions finds the partitions whose own column list or row filter makes their writes fail. That is left to a person:
// publishing the table above them would only hide it, until the undo brings it back.
func (f *findings) checkNarrowedPartitions(ctx context.Context, d *db, t *table) error {
	if t.Kind != "p" || t.Published {
		return nil
	}
	narrowed, err := query[struct{ Name string }](ctx, d, narrowedSQL, t.OID, f.publicationName)
	if err != nil {
		return fmt.Errorf("look up the published partitions of %s: %w", t, err)
	}
	for _, row := range narrowed {
		partition, err := findTable(ctx, d, row.Name, f.publicationName)
		if err != nil {
			return err
		}
		if partition == nil || !partition.Published {
			continue
		}
		for _, p := range partition.parts {
			if flaw, remedy := f.flaw(partition, p); flaw != "" {
				f.add("%s.%s %s: as it is published, every UPDATE and DELETE of it FAILS NOW. %s", p.Schema, p.Name, flaw, remedy)
			}
		}
	}
	return nil
}

// flaw says why the publication cannot send the replica identity that a part has, and what a person can do.
func (f *findings) flaw(t *table, p part) (flaw, remedy string) {
	unlisted, unfiltered, virtual := without(p.Identity, t.Columns), without(t.FilterColumns, p.Identity), f.generatedIn(t, p, "v")
	switch {
	case p.Full && t.Listed:
		return "has REPLICA IDENTITY FULL and a column list", "Publish all its columns."
	case virtual != "":
		return "has the virtual generated column " + virtual + " in its replica identity", "Make the column a stored one, or let a primary key be the replica identity."
	case p.Full:
	case t.Listed && len(unlisted) > 0:
		return "has a column list that lacks " + unlisted[0] + " of its key", "Add that to the list."
	case len(unfiltered) > 0:
		return "has a row filter that reads " + unfiltered[0] + ", which is not in its key", "Filter with 'when' in the mapping."
	}
	return "", ""
}

// generatedIn returns a generated column of a kind in the replica identity of a part. Before version 18 they do no harm.
func (f *findings) generatedIn(t *table, p part, kind string) string {
	for _, a := range t.Attributes {
		if f.version >= 180000 && !a.Dropped && a.Generated == kind && (p.Full || slices.Contains(p.Identity, a.Name)) {
			return a.Name
		}
	}
	return ""
}

// checkNewPartitions reports whether the table may be published. A new partition inherits the primary key, and no replica identity.
func (f *findings) checkNewPartitions(t *table) bool {
	future := part{Identity: t.Primary}
	flaw, remedy := f.flaw(t, future)
	if len(t.Primary) == 0 {
		flaw, remedy = "has no primary key, or a deferrable one", "Give it a primary key that is not deferrable."
	}
	switch column := f.generatedIn(t, future, "s"); {
	case flaw != "" && !t.Published && !t.Member:
		f.add("%s is partitioned and %s: once it is published, every UPDATE and DELETE in a new partition fails. %s", t, flaw, remedy)
		return false
	case flaw != "":
		f.warn("%s is partitioned and %s: as it is published, every UPDATE and DELETE in a new partition fails until that gets a replica identity. %s", t, flaw, remedy)
	case column != "" && !t.Listed:
		f.sendStored("The primary key of %s has the generated column %s, which publication %s leaves out: every UPDATE and DELETE in a new partition fails.",
			t, column, f.publicationName)
		f.hurryStored(t)
	}
	return true
}

// makeFull notes a problem that REPLICA IDENTITY FULL solves. It prints that statement only if no publication stands in its way.
func (f *findings) makeFull(t *table, p part, problem, otherwise string) {
	p.Full = true
	obstacle, stored := "", f.generatedIn(t, p, "s")
	if virtual := f.generatedIn(t, p, "v"); virtual != "" {
		obstacle = "its column " + virtual + " is a virtual generated one"
	}
	for _, l := range p.listings {
		if l.Listed {
			obstacle = "publication " + l.Publication + " has a column list for it"
		} else if stored != "" && !l.Stored && l.Publication != f.publicationName {
			obstacle = "publication " + l.Publication + " leaves out its generated column " + stored
		}
	}
	if obstacle != "" {
		f.add("%s REPLICA IDENTITY FULL would make its updates fail, since %s. %s", problem, obstacle, otherwise)
		return
	}
	if f.wantsStored = f.wantsStored || f.version >= 180000; stored != "" {
		f.sendStored("With REPLICA IDENTITY FULL, publication %s must send the generated column %s of %s.", f.publicationName, stored, t)
	}
	f.note("%s", problem)
	if !slices.ContainsFunc(f.repairs.full, func(other part) bool { return other.OID == p.OID }) {
		f.repairs.full = append(f.repairs.full, p)
	}
}

// sendStored has the publication send stored generated columns. It notes the problem if one exists that does not.
func (f *findings) sendStored(format string, args ...any) {
	if f.wantsStored = true; f.publication != nil && !f.publication.Stored {
		f.note(format+" If others read the publication too, name a new one in the mapping instead.", args...)
		f.repairs.stored = true
	}
}

// hurryStored follows sendStored if the writes of a table depend on it.
func (f *findings) hurryStored(t *table) {
	sendsPart := slices.ContainsFunc(t.parts, func(p part) bool {
		return slices.ContainsFunc(p.listings, func(l listing) bool { return l.Publication == f.publicationName })
	})
	sent := t.Published || t.Member || sendsPart
	if f.repairs.stored && sent {
		f.repairs.storedIsUrgent = true
	}
}
