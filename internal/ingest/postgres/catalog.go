package postgres

import (
	"context"
	"fmt"
	"strings"
)

// server is what the checks need to know of the server and the role.
type server struct {
	Version        int
	Database, Role string
	DatabaseOID    uint32
	WALLevel       string
	// SyncStandbys is synchronous_standby_names, and Application our name in it.
	SyncStandbys, Application string
	// KeepSize is max_slot_wal_keep_size in megabytes, or -1.
	KeepSize            int64
	MaxSlots, UsedSlots int
	MaxSenders          int
	// Replicates is set if the role may use slots. RDS grants that by a role of its own.
	Replicates, RDS bool
}

const serverSQL = `
select current_setting('server_version_num')::int as version, current_database() as database, current_user as role,
  (select oid::int8 from pg_database where datname = current_database()) as databaseoid,
  current_setting('wal_level') as wallevel,
  current_setting('synchronous_standby_names') as syncstandbys, current_setting('application_name') as application,
  (select setting::int8 from pg_settings where name = 'max_slot_wal_keep_size') as keepsize,
  current_setting('max_replication_slots')::int as maxslots, (select count(*) from pg_replication_slots) as usedslots,
  current_setting('max_wal_senders')::int as maxsenders,
  rolsuper or rolreplication or coalesce(pg_has_role(to_regrole('rds_replication'), 'member'), false) as replicates,
  to_regrole('rds_replication') is not null as rds
from pg_roles where rolname = current_user`

// A publication says which kinds of changes the server sends.
type publication struct {
	Inserts, Updates, Deletes, Truncates, ViaRoot bool
}

const publicationSQL = `
select pubinsert as inserts, pubupdate as updates, pubdelete as deletes, pubtruncate as truncates, pubviaroot as viaroot
from pg_publication where pubname = $1`

// A table is one of the mapping's, as the catalog describes it.
type table struct {
	OID          uint32
	Schema, Name string
	// Kind is r, or p for a partitioned table.
	Kind string
	// Identity is the kind of replica identity: d (default), f (full), i (index) or n (nothing).
	Identity string
	// Key has the columns of the replica identity's index, or else of the primary key.
	Key []string
	// Usage and Select are the role's rights, and RowSecurity is set if policies hide rows from it.
	Usage, Select, RowSecurity bool
	// Published is set if the publication sends changes under this table's name, and PartsPublished
	// if under the names of its partitions.
	Published, PartsPublished bool
	// Columns are those that the publication sends, and Listed is set if it has a list of them.
	Columns []string
	Listed  bool
	// Filter is the publication's condition on rows, which reads FilterColumns.
	Filter        string
	FilterColumns []string

	// parts hold the rows: the table itself, or its partitions.
	parts []part
}

func (t *table) String() string { return t.Schema + "." + t.Name }

func (t *table) quoted() string { return identifier(t.Schema) + "." + identifier(t.Name) }

// identityIndexSQL is the condition for the index i of the replica identity of c.
const identityIndexSQL = `(c.relreplident = 'i' and i.indisreplident or c.relreplident = 'd' and i.indisprimary and i.indimmediate)`

// keySQL selects the key columns of an index of c; a condition follows.
const keySQL = `select a.attname from pg_index i join pg_attribute a on a.attrelid = i.indrelid
    and a.attnum = any ((i.indkey::int2[])[0:i.indnkeyatts - 1]) where i.indrelid = c.oid and `

// tableSQL takes a name, the same without quotes, and the publication. It needs no right on the table or its schema.
const tableSQL = `
select c.oid::int8, n.nspname as schema, c.relname as name, c.relkind as kind, c.relreplident as identity,
  array(` + keySQL + `case c.relreplident when 'i' then i.indisreplident else i.indisprimary end) as key,
  has_schema_privilege(n.oid, 'usage') as usage, has_table_privilege(c.oid, 'select') as select,
  row_security_active(c.oid) as rowsecurity, p.pubname is not null as published,
  c.relkind = 'p' and exists (select from pg_publication_tables o join pg_namespace m on m.nspname = o.schemaname
    join pg_class d on d.relnamespace = m.oid and d.relname = o.tablename
    where o.pubname = $3 and d.oid <> c.oid and c.oid in (select relid from pg_partition_ancestors(d.oid))) as partspublished,
  array(select attname from pg_attribute where attrelid = c.oid and attname = any (p.attnames)
    and (attgenerated = '' or current_setting('server_version_num')::int >= 180000) order by attnum) as columns,
  r.prattrs is not null as listed, p.rowfilter as filter,
  array(select attname from pg_attribute where attrelid = c.oid and r.prqual::text like '%:varattno ' || attnum || ' %') as filtercolumns
from pg_class c join pg_namespace n on n.oid = c.relnamespace
  left join pg_publication_tables p on p.pubname = $3 and p.schemaname = n.nspname and p.tablename = c.relname
  left join pg_publication_rel r on r.prrelid = c.oid and r.prpubid = (select oid from pg_publication where pubname = $3)
where c.relkind in ('r', 'p', 'v', 'm', 'f')
  and (n.nspname || '.' || c.relname in ($1::text, $2::text) or c.relname::text in ($1, $2) and pg_table_is_visible(c.oid))`

// A part is a table that holds rows.
type part struct {
	OID uint32
	// File changes when the table is rewritten, and its rows get other places.
	File         uint32
	Schema, Name string
	Unlogged     bool
	// Full is set for REPLICA IDENTITY FULL. Otherwise Identity has the columns, if there is a replica identity.
	Full     bool
	Identity []string
	// Readable is set if the role may read the part under its own name.
	Readable bool
}

func (p part) quoted() string { return identifier(p.Schema) + "." + identifier(p.Name) }

// partsSQL locks no table, and in a transaction it answers as of the snapshot.
const partsSQL = `
with recursive tree(oid) as (select $1::oid union all
  select inhrelid from pg_inherits join tree on inhparent = tree.oid join pg_class on pg_class.oid = inhrelid and relispartition)
select c.oid::int8, c.relfilenode::int8 as file, n.nspname as schema, c.relname as name, c.relpersistence <> 'p' as unlogged,
  c.relreplident = 'f' as full, array(` + keySQL + identityIndexSQL + `) as identity,
  has_schema_privilege(n.oid, 'usage') and has_table_privilege(c.oid, 'select') and not row_security_active(c.oid) as readable
from tree join pg_class c on c.oid = tree.oid join pg_namespace n on n.oid = c.relnamespace where c.relkind = 'r' order by c.oid`

// findTable describes the table with a name of the mapping. It returns nil if there is none.
func findTable(ctx context.Context, d *db, name, publication string) (*table, error) {
	found, err := query[*table](ctx, d, tableSQL, name, strings.ReplaceAll(name, `"`, ""), publication)
	if err != nil {
		return nil, fmt.Errorf("look up table %s: %w", name, err)
	}
	if len(found) == 0 {
		return nil, nil
	}
	t := found[0]
	if t.parts, err = query[part](ctx, d, partsSQL, t.OID); err != nil {
		return nil, fmt.Errorf("look up the partitions of %s: %w", t, err)
	}
	return t, nil
}
