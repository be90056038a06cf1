//go:build e2e && linux

package e2e

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// The programs around the examples for Rails. Their first argument is the URL of the database.
const (
	railsLibraries = `%w[logger active_record active_support/all pg mysql2].each { |name| require name }
`
	railsConnection = railsLibraries + `ActiveRecord::Base.establish_connection(ARGV.shift)
`
	// railsSchema migrates, and replaces the tables by those of the dumped schema.
	railsSchema = railsConnection + `
sql, format, file = ARGV
db, config = ActiveRecord::Base.connection, ActiveRecord::Base.connection_db_config
db.drop_table(:spex_outbox)
db.execute(sql)
db.create_table(:orders) { |t| t.string :status, default: "unpaid" }
ENV["SCHEMA"] = file
tasks = ActiveRecord::Tasks::DatabaseTasks
tasks.db_dir = File.dirname(file)
tasks.structure_dump_flags = tasks.structure_load_flags = ["--no-defaults"]
tasks.dump_schema(config, format.to_sym)
%i[spex_outbox orders].each { |table| ActiveRecord::Base.connection.drop_table(table) }
tasks.load_schema(config, format.to_sym, file)
`
	railsTestHelper = railsConnection + `
require "minitest/autorun"
require "active_record/fixtures"
FIXTURES, PAYMENTS = ARGV.shift(2)
class ActiveSupport::TestCase
  include ActiveRecord::TestFixtures
  respond_to?(:fixture_paths=) ? self.fixture_paths = [FIXTURES] : self.fixture_path = FIXTURES
  fixtures :orders
end
`
	railsTests = `
class PaymentTest < WorkflowTest
  10.times do |i|
    test "payment #{i}" do
      order = Order.create!
      assert_equal 2, order.id
      order.pay!(5)
      (i == 4 ? PAYMENTS.to_i : 1).times { orders(:old).pay!(5) }
    end
  end
end
`
)

// needs skips the scenario unless a command succeeds.
func (s *outboxScene) needs(program string, args ...string) {
	if err := exec.Command(program, args...).Run(); err != nil {
		s.Skipf("NOT TESTED: %s or a library of it is missing, which '.ci/prepare full-outbox' installs: %v", program, err)
	}
}

// underDev runs a command under `spex dev`, as the manual does.
func (s *outboxScene) underDev(command ...string) result {
	args := []string{"dev", "--spec", s.specFile(), "--outbox", "spex_outbox", "--"}
	return s.spex.startSpex(append(args, command...)...).wait()
}

// rails runs the manual's model and base class with ActiveRecord, on tables that Rails has made from its schema.
func (s *outboxScene) rails() {
	s.needs("ruby", "-e", railsLibraries)
	url, format, env := fmt.Sprintf("mysql2://root@%s/%s", s.addr, s.name), "ruby", os.Environ()
	if s.postgres != nil {
		url = s.postgres.URL(s.name)
	}
	if strings.Contains(s.column("select version()")[0], "MariaDB") {
		format = "sql"
		env = append(env, "PATH="+filepath.Join(s.column("select @@basedir")[0], "bin")+":"+os.Getenv("PATH"))
	}
	dir := s.TempDir()
	create := s.spex.spex("outbox", "sql", s.pick("postgres", "mysql"))
	s.wantResult(startCommand(s.T, "ruby", env, "-e", railsSchema, url, create, format, filepath.Join(dir, "schema")).wait(), 0, "")
	s.exec("grant select, insert, update, delete on spex_outbox to relay")

	s.must(os.WriteFile(filepath.Join(dir, "orders.yml"), []byte("old: {id: 1, status: unpaid}"), 0o600))
	model := manualExample(s.T, "outbox.md", "Rails", "ruby")
	baseClass := manualExample(s.T, "outbox.md", "Tests that truncate tables and repeat ids", "ruby")
	suite := railsTestHelper + model + baseClass + railsTests
	s.wantResult(s.underDev("ruby", "-e", suite, url, dir, "1"), 0, "No deviations in 30 steps of 20 instances")
	withBug := s.underDev("ruby", "-e", suite, url, dir, "2")
	s.wantResult(withBug, 1, "0 failures, 0 errors")
	s.wantResult(withBug, 1, "(1 in all")
}

// php runs the manual's function, which writes empty data as [].
func (s *outboxScene) php() {
	driver := s.pick("pgsql", "mysql")
	s.needs("php", "--ri", "pdo_"+driver)
	host, port, err := net.SplitHostPort(s.addr)
	s.must(err)
	program := manualExample(s.T, "outbox.md", "PHP", "php") + `
		$db = new PDO($argv[1], 'relay', 'secret', [PDO::ATTR_EMULATE_PREPARES => true]);
		insertStep($db, '7', 'pay', ['amount' => 12.5]);
		insertStep($db, '7', 'ship');
		insertStep($db, '7', 'ship');`
	s.insert(`{"id":7,"spec":"order","begins":true,"request_id":1,"meta":[]}`)
	source := fmt.Sprintf("%s:host=%s;port=%s;dbname=%s", driver, host, port, s.name)
	s.wantResult(startCommand(s.T, "php", nil, "-r", program, source).wait(), 0, "")
	s.startRelay()
	s.deliver()
	s.wantKept()
	if got := s.story("7"); got != "pay ship ship!" {
		s.Errorf("the steps are %q", got)
	}
}

// javaShop is the program around the example for Java. Its locale has other digits, and a decimal comma.
const javaShop = `import java.math.BigDecimal;
import java.sql.*;
import java.util.Locale;

class Shop {
%s
    public static void main(String[] args) throws SQLException {
        Locale.setDefault(Locale.forLanguageTag("ar-EG"));
        try (Connection db = DriverManager.getConnection(args[0], "relay", "secret")) {
            db.setAutoCommit(false);
            pay(db, 1, new BigDecimal("19.90"));
            db.commit();
            pay(db, 2, new BigDecimal("5"));
            db.rollback();
            pay(db, 3, new BigDecimal("-0.01"));
            db.commit();
        }
    }
}
`

// java runs the manual's method for a correct payment, one that is rolled back, and one that breaks a rule.
func (s *outboxScene) java() {
	driver := "/usr/share/java/" + s.pick("postgresql.jar", "mariadb-java-client.jar")
	s.needs("javac", "-version")
	s.needs("javap", "-cp", driver, s.pick("org.postgresql.Driver", "org.mariadb.jdbc.Driver"))
	s.exec("create table orders (id bigint, status text)")
	s.exec("insert into orders values (1, 'unpaid'), (2, 'unpaid'), (3, 'unpaid')")
	s.exec("grant select, update on orders to relay")
	s.insert(beginRow("order", "order-1"), beginRow("order", "order-2"), beginRow("order", "order-3"))

	program := filepath.Join(s.TempDir(), "Shop.java")
	s.must(os.WriteFile(program, fmt.Appendf(nil, javaShop, manualExample(s.T, "outbox.md", "Java", "java")), 0o600))
	url := fmt.Sprintf("jdbc:mariadb://%s/%s?allowPublicKeyRetrieval=true", s.addr, s.name) // MySQL wants the password encrypted
	if s.postgres != nil {
		url = fmt.Sprintf("jdbc:postgresql://127.0.0.1:%s/%s", s.postgres.Port, s.name) // PgBouncer would need a setting for this driver
	}
	s.wantResult(startCommand(s.T, "java", nil, "-cp", driver, program, url).wait(), 0, "")
	s.startRelay()
	s.deliver()
	s.wantKept()
	if got := strings.Join(s.column("select status from orders order by id"), " "); got != "paid unpaid paid" {
		s.Errorf("the orders are %s", got)
	}
	for id, want := range map[string]string{"order-1": "pay", "order-2": "", "order-3": "pay!"} {
		if got := s.story(id); got != want {
			s.Fatalf("%s has the steps %q, want %q", id, got, want)
		}
	}
	if got := s.steps("order-1")[0].GetData()["amount"]; got != "19.90" {
		s.Errorf("the amount is %q", got)
	}
}
