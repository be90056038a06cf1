//go:build e2e

package e2e

import (
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strconv"
	"syscall"
	"time"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"
)

// outboxProgram is the environment variable that makes the test binary a process of a shop. Its value is an outboxService as JSON.
const outboxProgram = "SPEX_E2E_OUTBOX_SERVICE"

const outboxShopTables = `
create table orders (id int primary key, status varchar(10) not null);
create index by_status on orders (status);
create table payments (order_id int not null);
create table last_commits (pid int not null);`

// A serviceDatabase has the arguments of sql.Open.
type serviceDatabase struct{ Driver, Source string }

func (d serviceDatabase) open() (*sql.DB, error) { return sql.Open(d.Driver, d.Source) }

func (d serviceDatabase) insertStatement() string {
	if d.Driver == "mysql" {
		return "insert into spex_outbox (step) values (?)"
	}
	return "insert into spex_outbox (step) values ($1)"
}

func beginRow(spec, id string) string {
	return fmt.Sprintf(`{"id":%q,"spec":%q,"begins":true}`, id, spec)
}

func payRow(id string) string {
	return fmt.Sprintf(`{"id":%q,"action":"pay","data":{"amount":"5"}}`, id)
}

func shipRow(id string) string { return fmt.Sprintf(`{"id":%q,"action":"ship"}`, id) }

// An outboxService is a replica that takes orders and payments, or the job that ships them. It uses no client of Spex.
type outboxService struct {
	Database serviceDatabase
	// Listen is the address of a replica, and empty for the job.
	Listen string
	// ChargesRetries plants the bug: a repeated request pays again.
	ChargesRetries bool
	// KillFile names a file. When it appears, the process removes it, and is killed right after its next payment or shipment.
	KillFile string

	db *sql.DB
}

// runOutboxService works until it is killed.
func runOutboxService(settings string) int {
	var s outboxService
	err := json.Unmarshal([]byte(settings), &s)
	if err == nil {
		s.db, err = s.Database.open()
	}
	if err == nil && s.Listen != "" {
		err = http.ListenAndServe(s.Listen, &s)
	}
	for err == nil {
		err = s.shipNext()
	}
	fmt.Fprintln(os.Stderr, "shop:", err)
	return 1
}

func (s *outboxService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	order, err := strconv.Atoi(r.FormValue("order"))
	if err == nil && r.URL.Path == "/pay" {
		err = s.pay(order)
	} else if err == nil {
		err = s.begin(order)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "shop:", err)
		w.WriteHeader(http.StatusInternalServerError)
	}
}

func (s *outboxService) begin(order int) error {
	var status string
	err := s.db.QueryRow(fmt.Sprint("select status from orders where id = ", order)).Scan(&status)
	if !errors.Is(err, sql.ErrNoRows) {
		return err
	}
	tx, err := s.db.Begin()
	if err != nil {
		return err
	}
	defer tx.Rollback()
	return s.commit(tx, beginRow("order", strconv.Itoa(order)), fmt.Sprintf("insert into orders values (%d, 'unpaid')", order))
}

func (s *outboxService) pay(order int) error {
	due := func(status string) bool { return status == "unpaid" || s.ChargesRetries }
	return s.change(order, due, payRow(strconv.Itoa(order)),
		fmt.Sprint("update orders set status = case status when 'unpaid' then 'paid' else status end where id = ", order),
		fmt.Sprintf("insert into payments values (%d)", order))
}

func (s *outboxService) shipNext() error {
	var order int
	err := s.db.QueryRow("select id from orders where status = 'paid' limit 1").Scan(&order)
	if errors.Is(err, sql.ErrNoRows) {
		wait(10 * time.Millisecond)
		return nil
	}
	if err != nil {
		return err
	}
	due := func(status string) bool { return status == "paid" }
	return s.change(order, due, shipRow(strconv.Itoa(order)), fmt.Sprint("update orders set status = 'shipped' where id = ", order))
}

// change locks an order. If the change is due, it commits the statements with their row of the outbox.
func (s *outboxService) change(order int, due func(status string) bool, row string, statements ...string) error {
	tx, err := s.db.Begin()
	if err != nil {
		return err
	}
	defer tx.Rollback()
	var status string
	err = tx.QueryRow(fmt.Sprintf("select status from orders where id = %d for update", order)).Scan(&status)
	if err != nil || !due(status) {
		return err
	}
	isLast := os.Remove(s.KillFile) == nil
	if isLast {
		statements = append(statements, fmt.Sprintf("insert into last_commits values (%d)", os.Getpid()))
	}
	err = s.commit(tx, row, statements...)
	if isLast {
		return syscall.Kill(os.Getpid(), syscall.SIGKILL)
	}
	return err
}

func (s *outboxService) commit(tx *sql.Tx, row string, statements ...string) error {
	for _, statement := range statements {
		if _, err := tx.Exec(statement); err != nil {
			return err
		}
	}
	if _, err := tx.Exec(s.Database.insertStatement(), row); err != nil {
		return err
	}
	return tx.Commit()
}
