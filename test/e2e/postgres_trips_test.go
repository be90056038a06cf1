//go:build e2e && linux

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The files of trips have the form in which spex attach writes them.
const (
	tripsSQL = `
create table trips (id int primary key, status text, fare int, class text default 'first', gate text default 'a');
create table legs (id serial primary key, trip_id int references trips, price int, mode text default 'bus');
alter table trips replica identity full;
alter table legs replica identity full;
create publication spex_trips for table trips, legs;
create procedure book(low int, high int) language sql as $$
  insert into trips (id, status, fare) select i, 'booked', 10 from generate_series(low, high) i;
  insert into legs (trip_id, price) select i, p from generate_series(low, high) i, unnest(array[3, 7]) p
$$`
	tripsMapping = `
name: trips
source: {postgres: {tables: [public.trips, public.legs]}}
steps:
  - spec: trip
    table: trips
    id: '"trip-" + string(e.after.id)'
    state: e.after.status
    from: e.before.status
    begins: e.op == "c"
    meta: {class: e.after.class, gate: e.after.gate}
    at_commit: commit
    opening: {row: {data: {fare: e.after.fare, gate: e.after.gate}}}
    forget_in: [done]
  - spec: trip
    table: trips
    when: e.op == "c" || e.op == "u" && (e.after.gate != e.before.gate || e.after.fare != e.before.fare)
    id: '"trip-" + string(e.after.id)'
    action: '"row"'
    data: {fare: e.after.fare, gate: e.after.gate}
    on_delete: skip
  - spec: trip
    table: legs
    once: true
    id: '"trip-" + string(e.after.trip_id)'
    action: '"add_leg"'
    data: {price: e.after.price, mode: e.after.mode}
    undo: remove_leg
`
	tripSpec = `
name: trip
model: specification
transitions: [[booked, end, done], {action: [row, add_leg, remove_leg, commit], in: any}]
data: {fare: number, price: number, class: text}
rules:
  - name: adds-up
    action: commit
    require: last.row.fare == sum.add_leg.price - sum.remove_leg.price
`
)

// trips is a database whose trips 1 to 20 have existed before ingest began.
type trips struct {
	*database
	ingest *shellJob
}

func startTrips(t *testing.T) *trips {
	d := &trips{database: startDatabase(t)}
	d.sql("%s", tripsSQL)
	d.sql("call book(1, 20)")
	d.save("trips.yaml", tripsMapping)
	d.applySpec(tripSpec)
	d.startIngest()
	return d
}

func (d *trips) save(name, text string) {
	if err := os.WriteFile(filepath.Join(d.home, name), []byte(text), 0o600); err != nil {
		d.Fatal(err)
	}
}

func (d *trips) outputOf(line string) string {
	j := d.shell(line)
	<-j.done
	return j.output()
}

func (d *trips) applySpec(text string) {
	d.save("trip.yaml", text)
	expectParts(d.T, d.outputOf("spex spec apply trip.yaml"), "every step is checked")
}

func (d *trips) startIngest() {
	d.ingest = d.shell("spex ingest trips.yaml")
	d.awaitLog("following changes")
}

func (d *trips) awaitLog(text string) {
	d.Helper()
	d.await(text, func() bool { return strings.Contains(d.ingest.output(), text) })
}

// expectList waits for all changes, and compares the list of deviations, whose columns it joins by one space. All must be checked.
func (d *trips) expectList(parts ...string) string {
	d.Helper()
	d.awaitSlot()
	var list string
	d.await("the source to catch up", func() bool {
		list = strings.Join(strings.Fields(d.outputOf("spex deviations")), " ")
		return !strings.Contains(list, "is behind")
	})
	expectParts(d.T, list, parts...)
	if strings.Contains(list, "NOT CHECKED") {
		d.Errorf("not all was checked: %s", list)
	}
	return list
}
