-- A refund names its payment, and the payment its order. A link table joins orders and parcels.
-- Two orders exist already, and the second has been refunded twice.
create table orders (id int primary key, status text);
create table payments (id int primary key, order_id int references orders, status text, amount numeric);
create table refunds (id int primary key, payment_id int references payments, amount numeric);
create table parcels (id int primary key, status text);
create table order_parcels (order_id int references orders, parcel_id int references parcels, primary key (order_id, parcel_id));

insert into orders values (1, 'paid'), (2, 'paid');
insert into payments values (11, 1, 'settled', 100), (12, 2, 'settled', 50);
insert into refunds values (21, 11, 60), (22, 12, 50), (23, 12, 50);
