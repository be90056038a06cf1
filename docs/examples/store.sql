-- A small shop for docs/postgres.md#find-a-first-deviation: 100 orders with their payments, and the history of their states.
create table orders (id int primary key, status text not null, total numeric not null);
create table payments (id serial primary key, order_id int not null references orders, amount numeric not null);
create table order_history (id serial primary key, order_id int not null references orders, status text not null);

create temporary table courses (kind int, states text[]);
insert into courses values (0, '{unpaid,cancelled}'), (1, '{unpaid}'), (2, '{unpaid,paid}'), (3, '{unpaid,paid,shipped}'), (4, '{unpaid,paid,shipped}');

insert into orders select n, states[cardinality(states)], 20 + n from generate_series(1, 100) n join courses on kind = n % 5;
insert into payments (order_id, amount) select id, total from orders where status in ('paid', 'shipped');
insert into order_history (order_id, status)
  select id, state from orders join courses on kind = id % 5, unnest(states) with ordinality as s (state, place) order by id, place;
