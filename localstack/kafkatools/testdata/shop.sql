-- The database that debezium_tables_test.go copies into tables. All that is random follows from the seeds.

create table orders (
  id int primary key,
  quantity int not null,
  paid boolean,
  weight real,
  state text default 'new',
  day date,
  placed timestamp,
  placed_roughly timestamp(3),
  shipped timestamptz,
  opens time,
  price numeric(12, 2),
  fortune numeric(60, 10),
  rate numeric,
  receipt bytea,
  customer uuid,
  note text,
  obsolete int default 1
);

-- PostgreSQL stores long texts apart, and logs them only when they change, unless the replica identity is full.
create table documents (
  folder text,
  number bigint,
  revision int,
  body text,
  primary key (folder, number)
);
alter table documents alter body set storage external;
alter table documents replica identity full;

create sequence ids;

create function maybe(value anyelement) returns anyelement language sql
  as 'select case when random() < 0.85 then value end';

-- Centuries before and after 1970, to the microsecond.
create function any_time() returns timestamp language sql
  as $$ select timestamp '1970-01-01' + (random() - 0.4) * interval '70000 days' $$;

create function any_number(digits int, scale int) returns numeric language sql
  as 'select round((random() - 0.5)::numeric * 10::numeric ^ digits + random()::numeric, scale)';

create procedure fill(first int, last int) language sql as $$
  update orders set
    paid = maybe(random() < 0.5),
    weight = maybe(random() * 100),
    state = maybe((array['new', 'sent', ''])[1 + floor(random() * 3)]),
    day = maybe(any_time()),
    placed = maybe(any_time()),
    placed_roughly = maybe(any_time()),
    shipped = maybe(any_time() at time zone 'Asia/Kolkata'),
    opens = maybe(date_trunc((array['minute', 'milliseconds', 'microseconds'])[1 + floor(random() * 3)], any_time())::time),
    price = maybe(any_number(9, 2)),
    fortune = maybe(any_number(48, 10)),
    rate = maybe(any_number((random() * 45)::int, (random() * 12)::int)),
    receipt = maybe(substr(sha256(random()::text::bytea), 1, (random() * 20)::int)),
    customer = maybe(md5(random()::text)::uuid),
    note = maybe(repeat('żółć "😀" \', (random() * 5)::int))
  where id between first and last
$$;

-- churn commits so many transactions, each with inserts, updates and deletes. A changed key is a delete and an insert.
create procedure churn(seed float, transactions int) language plpgsql as $$
declare
  new_id int;
  old_id int;
begin
  perform setseed(seed);
  for n in 1..transactions loop
    insert into orders (id, quantity) select nextval('ids'), n from generate_series(1, 5);
    new_id := currval('ids');
    call fill(new_id - 3, new_id);

    old_id := random() * new_id;
    call fill(old_id, old_id + 1);
    old_id := random() * new_id;
    delete from orders where id = old_id;
    old_id := random() * new_id;
    update orders set id = -id where id = old_id;

    insert into documents values ('folder ' || n % 3, (random() * 40)::int, 0, repeat(md5(random()::text), 100))
      on conflict (folder, number) do update set revision = documents.revision + 1;
    old_id := random() * 120;
    delete from documents where number = old_id;
    commit;
  end loop;
end
$$;
