//go:build e2e && linux

package e2e

// shopRecord makes triggers record every change, and the order of the commits. A transaction holds the lock from
// when it gets its place in that order until it is committed.
const shopRecord = `
create table changes (n bigserial, xid xid8 default pg_current_xact_id(), tbl text, old jsonb, new jsonb);
create function record_change() returns trigger language plpgsql as $$ begin
	insert into changes (tbl, old, new) values (tg_table_name, to_jsonb(old), to_jsonb(new));
	return null;
end $$;
create trigger record after insert or update or delete on orders for each row execute function record_change();
create trigger record after insert or update or delete on payments for each row execute function record_change();
create trigger record after insert or update or delete on refunds for each row execute function record_change();
create trigger record after insert or update or delete on parcels for each row execute function record_change();
create trigger record after insert or update or delete on order_parcels for each row execute function record_change();

create table commits (number bigint primary key, xid xid8 default pg_current_xact_id(), c bigint, lsn pg_lsn);
create sequence commit_order;
create function record_commit() returns trigger language plpgsql as $$ begin
	perform pg_advisory_xact_lock(1, 1);
	update commits set c = nextval('commit_order'), lsn = pg_current_wal_insert_lsn() where number = new.number;
	return null;
end $$;
create constraint trigger record after insert on commits initially deferred for each row execute function record_commit();

-- The last commit before ingest began ('orders'), and before the mapping had the parcels ('parcels').
create table cuts (name text, c bigint)`

// shopOracle works out from the record alone what the specifications and the mapping mean. It follows the manual, and
// knows nothing of how Spex does it. Throughout, c is the number of a commit, and n that of a change.
const shopOracle = `
-- The changes. item names the row, and parent is its key that leads towards the order. A link has the id of its parcel.
create table changed as
select c, n, tbl, old is null as inserted, new is null as deleted,
	coalesce(r->>'id', r->>'parcel_id') as id,
	concat(tbl, ' ', coalesce(r->>'id', (r->>'order_id') || ' ' || (r->>'parcel_id'))) as item,
	case tbl when 'orders' then 'order-' when 'payments' then 'payment-' end || (r->>'id') as instance,
	new->>'status' as status, old->>'status' as old_status,
	coalesce(new->>'order_id', new->>'payment_id') as parent, coalesce(old->>'order_id', old->>'payment_id') as old_parent,
	coalesce(r->>'total', r->>'amount', r->>'paid_back')::numeric as amount
from changes join commits using (xid), coalesce(new, old) r;
create index on changed (item);
create index on changed (instance);
analyze changed;

-- Each row as a commit left it, and the commits after which it was so.
create table versions as
select * from (
	select *, int8range(c, lead(c) over (partition by item order by c)) as during
	from (select distinct on (item, c) * from changed order by item, c, n desc) last
) v where not deleted;
analyze versions;

-- For each step with once: when a row met the condition and led to an instance, and through which other row.
create view leads (entry, cut, action, instance, item, status, amount, during, via) as
select 1, 'orders', 'collect', 'order-' || parent, item, status, amount, during, null
	from versions where tbl = 'payments' and status = 'captured' and parent is not null
union all select 2, 'orders', 'refund', 'payment-' || parent, item, status, amount, during, null
	from versions where tbl = 'refunds' and status = 'settled' and parent is not null
union all select 3, 'orders', 'refund', 'order-' || p.parent, r.item, r.status, r.amount, r.during * p.during, p.item
	from versions r join versions p on p.tbl = 'payments' and p.id = r.parent and p.during && r.during
	where r.tbl = 'refunds' and r.status = 'settled' and p.parent is not null
union all select 4, 'parcels', 'ship', 'order-' || l.parent, p.item, p.status, null, p.during * l.during, l.item
	from versions p join versions l on l.tbl = 'order_parcels' and l.id = p.id and l.during && p.during
	where p.tbl = 'parcels' and p.status = 'shipped';

-- The first such commit for each row and instance. What ended before the cut is unknown, and what held at the cut is an existing row.
create table counted as
select distinct on (entry, instance, item) leads.*, greatest(lower(during), cuts.c) as c, during @> cuts.c as existing
from leads join cuts on name = cut where during && int8range(cuts.c, null)
order by entry, instance, item, lower(during);

create table allowed (old_state, action, state) as values
	('cart', 'place', 'placed'), ('placed', 'pay', 'paid'), ('paid', 'complete', 'completed'),
	('placed', 'cancel', 'cancelled'), ('paid', 'cancel', 'cancelled'),
	('pending', 'capture', 'captured'), ('pending', 'fail', 'failed');

-- All steps. Those that keep the state have none here. Existing ones only count for totals.
create table steps as
with start as (select c from cuts where name = 'orders'),
adopted as (select v.*, start.c as cut from versions v, start where instance is not null and during @> start.c),
all_steps (instance, action, state, amount, existing, c, n, entry) as (
	select instance, '__initialisation__', status, amount, false, cut, -1, 0 from adopted
	union all select instance, 'place', null, amount, true, cut, 0, 0 from adopted where tbl = 'orders' and status <> 'cart'
	union all select instance, case when inserted then '__initialisation__' else coalesce(action, '__unknown__') end, status, amount, false, changed.c, n, 0
		from changed join start on changed.c > start.c left join allowed on (old_state, state) = (old_status, status)
		where instance is not null and not deleted and status is distinct from old_status
	union all select instance, action, null, amount, existing, c, case when existing then 1e15 else coalesce(
			(select min(n) from changed where (item, c, status) = (o.item, o.c, o.status)),
			(select max(n) from changed where (item, c) = (o.via, o.c) and parent is distinct from old_parent)) end, entry
		from counted o
	union all select o.instance, 'void', null, d.amount, false, d.c, d.n, entry
		from counted o join changed d on d.item = o.item and d.deleted where entry = 3
)
select instance, action, state, amount, existing, c, row_number() over (partition by instance order by c,
	greatest(n, (select n from changed where (instance, c) = (s.instance, s.c) and inserted and s.n > 0)), action <> '__initialisation__', n, entry) as seq
from all_steps s;
create index on steps (instance, seq);
analyze steps;

-- A transaction is one moment. Its steps that keep the state count as written (way 0), before its others (-1), or after them (1).
create table placed as
select *, row_number() over (partition by instance, way order by c, action <> '__initialisation__', existing,
	case when state is null then way else 0 end, seq) as place
from steps, (values (0), (-1), (1)) ways (way);
create index on placed (instance, way, place);
analyze placed;

-- Each step with the state and the totals before it, in each way.
create table tried as
select *, coalesce((select state from placed where (instance, way) = (s.instance, s.way) and place < s.place and state is not null order by place desc limit 1), '') as old_state,
	first_value(amount) over (partition by instance, way order by place) as own_amount,
	coalesce(sum(amount) filter (where action = 'place') over earlier, 0) as placed,
	coalesce(sum(amount) filter (where action = 'collect') over earlier, 0) as collected,
	coalesce(sum(amount) filter (where action = 'refund') over earlier, 0) as refunded,
	coalesce(sum(amount) filter (where action = 'void') over earlier, 0) as voided,
	count(*) filter (where action = 'refund') over earlier as refunds,
	count(*) filter (where action = 'ship') over earlier as parcels
from placed s window earlier as (partition by instance, way order by place rows between unbounded preceding and 1 preceding);

create table faults (instance, c, way, seq, keeps, finding) as
with live as (select *, instance like 'order-%' as of_order from tried where not existing)
select instance, c, way, seq, state is null, finding from live, lateral (values
	(format('forbidden %s -%s-> %s', old_state, action, coalesce(state, old_state)),
		action = '__unknown__' or action = 'ship' and old_state not in ('paid', 'completed') or action = 'refund' and not of_order and old_state <> 'captured'),
	('broken paid-in-full', action = 'pay' and collected < placed),
	('broken within-payments', action = 'refund' and of_order and refunded - voided + amount > collected),
	('broken two-parcels', action = 'ship' and parcels >= 2),
	('broken within-amount', action = 'refund' and not of_order and refunded + amount > own_amount),
	('broken one-refund', action = 'refund' and not of_order and refunds > 0)
) checks (finding, found) where found;

-- Another way counts if it has only some of the faults. The last one must be for a fault of a step that keeps the state.
create table chosen as
with sets as (
	select instance, c,
		coalesce(array_agg(fault) filter (where way = 0), '{}') as written, bool_or(keeps) filter (where way = 0) as written_keeps,
		coalesce(array_agg(fault) filter (where way = -1), '{}') as early, bool_or(keeps) filter (where way = -1) as early_keeps,
		coalesce(array_agg(fault) filter (where way = 1), '{}') as late
	from faults, concat(seq, regexp_replace(finding, '^forbidden.*', 'forbidden')) fault group by instance, c
)
select instance, c, case
	when early <@ written and not written <@ early then case when early_keeps and late <@ early and not early <@ late then 1 else -1 end
	when written_keeps and late <@ written and not written <@ late then 1
	else 0 end as best
from sets;

create table judged as select tried.* from tried left join chosen using (instance, c) where way = coalesce(best, 0);

create table findings (instance, seq, finding) as
with old as (
	select instance, instance like 'order-%' as of_order, min(own_amount) as own_amount,
		coalesce(sum(amount) filter (where action = 'collect'), 0) as collected, sum(amount) filter (where action = 'refund') as refunded,
		count(*) filter (where action = 'refund') as refunds, count(*) filter (where action = 'ship') as parcels
	from judged where existing group by instance
)
select instance, seq, finding from faults join chosen using (instance, c) where way = best
union all select instance, null, 'existing within-payments' from old where of_order and refunded > collected
union all select instance, null, 'existing two-parcels' from old where parcels > 2
union all select instance, null, 'existing within-amount' from old where not of_order and refunded > own_amount
union all select instance, null, 'existing one-refund' from old where not of_order and refunds > 1;

-- The instances whose rows are still there, and the pairs of them that a payment's key has joined.
create table remaining as select instance, status from versions where instance is not null and upper_inf(during);
create table linked as
select distinct instance as payment, 'order-' || parent as parent from versions join remaining using (instance) join cuts on name = 'orders'
where tbl = 'payments' and parent is not null and during && int8range(cuts.c, null)`

// shopAccounts returns the lines of an account of each instance: its steps with their findings, and then in alphabetical
// order the findings about existing rows, its links, and its state.
const shopAccounts = `
select instance, line from (
	select instance, seq, concat_ws(' ', action, coalesce(state, old_state), case when state is null then amount end,
		(select string_agg('[' || finding || ']', ' ' order by finding) from findings where (instance, seq) = (j.instance, j.seq))) as line
		from judged j where not existing
	union all select instance, null, finding from findings where seq is null
	union all select payment, null, 'link ' || parent from linked
	union all select parent, null, 'link ' || payment from linked
	union all select instance, null, 'state ' || status from remaining
) lines join remaining using (instance) order by instance, seq nulls last, line`
