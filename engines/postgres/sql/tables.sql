-- One deedbook cluster: schema version 4.1. Run this in one transaction. It creates the schema, or
-- upgrades any earlier version while brokers are running.
--
-- The tables are private to the engine.

do $version_1$ begin
perform set_config('jit', 'off', true);
if to_regclass('deedbook.head') is not null then
    return;
end if;

create table deedbook.head (
    one           boolean primary key default true check (one),
    version       integer not null,
    log           uuid    not null default gen_random_uuid(),
    next          bigint  not null default 1,     -- position of the next record
    floor         bigint  not null default 0,     -- records below it may have been deleted
    newest_member bigint  not null default 0,     -- position of the newest membership record
    leader        bigint,                         -- session of the leader
    epoch         bigint,
    horizon       bigint  not null default 0,     -- the published snapshot
    attempt       bigint,
    blocks        bigint,
    ttl_ms        bigint  not null default 0,     -- longest session TTL at the last registration
    recovering    boolean not null default false  -- commits may have been lost; see `resume`
);
insert into deedbook.head (version) values (1);

create table deedbook.records (
    position bigint primary key,
    kind     text not null,  -- entry, joined, draining, left, elected or resigned
    subject  bigint,         -- a session, or the epoch that was resigned
    counter  bigint,         -- of an entry within its session
    body     bytea,          -- an entry with its checksum, or the name of a broker that joined
    unique (subject, counter)
);

create table deedbook.sessions (
    token      bigint primary key,
    broker     text not null unique,
    rules      bigint not null,
    ttl_ms     bigint not null,
    draining   boolean not null default false,
    beats      bigint not null default 0,          -- plus those in `heartbeats`
    renewed_at timestamptz not null default now()  -- a hint only: expiry uses no server clock
);

create table deedbook.ended_sessions (
    token      bigint primary key,
    how        text not null,  -- expired, closed, or replaced while its lease may still run
    keep_until timestamptz not null,
    beats      bigint,         -- of a replaced session
    ttl_ms     bigint
);

create table deedbook.blocks (
    attempt bigint,
    number  bigint,
    horizon bigint not null,
    body    bytea not null,
    primary key (attempt, number)
);

create table deedbook.loads (
    broker       text primary key,
    stamp        bigint not null,  -- differs for each report
    report       bytea not null,
    published_at timestamptz not null default now()
);

create type deedbook.entry as (
    session bigint, counter bigint, if_session bigint, if_epoch bigint, body bytea
);

-- Evidence that no commit was lost. PostgreSQL keeps the row of an unlogged table across a clean
-- restart only: a crash, a standby and a base backup do not have it. The row names its own table
-- and transaction, which a restored dump changes, and its database, which a copy changes. The
-- transaction alone would not do: a new server that was set up like the old one uses the same ID.
create unlogged table deedbook.continuity (
    started  timestamptz not null,
    database oid not null,
    writer   text
);
insert into deedbook.continuity
    select pg_postmaster_start_time(), oid from pg_database where datname = current_database();
update deedbook.continuity set writer = concat(tableoid, '/', xmin);

-- The highest fence that has claimed each key, as disjoint ranges. A claim from before a possible
-- loss of commits is revoked: it holds the bitwise complement of its fence, which is negative.
create table deedbook.fences (
    namespace text,
    first_key bigint,
    last_key  bigint not null,
    fence     bigint not null,
    primary key (namespace, first_key),
    check (0 <= first_key and first_key <= last_key and last_key <= 4294967295)
);

end $version_1$;

do $version_3$
declare
    granted record;
    h jsonb;
begin
-- Every call of the engine reads `head` first, so none runs during the upgrade. They queue behind
-- this lock, so it must not wait for long.
perform set_config('lock_timeout', '500ms', true);
lock table deedbook.head;
h := (select to_jsonb(head) from deedbook.head);
if greatest(h -> 'version', h -> 'revision') > '4' then
    raise 'the schema is newer than this script';
end if;

if to_regclass('deedbook.heartbeats') is null then
    -- The newest heartbeat of each session. The count is part of the key, so that a backward scan
    -- finds the live row first, however many dead ones an old snapshot keeps from being vacuumed.
    create table deedbook.heartbeats (
        token      bigint references deedbook.sessions on delete cascade,
        beat       bigint,
        renewed_at timestamptz not null default now(),
        primary key (token, beat)
    );
    create index on deedbook.loads (published_at);
    alter table deedbook.sessions add column metadata text;

    -- Has a row if failovers were declared lossless. Like `continuity`, but a standby has it too.
    create table deedbook.lossless (database oid primary key, writer text);

    -- Running brokers may use other roles than this one.
    for granted in select privilege_type,
            coalesce(nullif(grantee, 0)::regrole::text, 'public') as role
        from pg_class, aclexplode(coalesce(relacl, acldefault('r', relowner)))
        where oid = 'deedbook.sessions'::regclass
    loop
        execute format('grant %s on deedbook.heartbeats, deedbook.lossless to %s',
            granted.privilege_type, granted.role);
    end loop;
end if;

if h -> 'revision' is null then
    -- `revision` is the version of the schema. `version` is the one that a broker must know to
    -- start, and brokers of version 2 work on this one.
    alter table deedbook.head add column revision integer not null default 3;
    update deedbook.head set version = 2;

    -- Compressing a large entry takes longer than writing it, and `head` is locked meanwhile.
    alter table deedbook.records alter body set storage external;

    -- The guard reads this row in every transaction, and numbers compare faster than text.
    delete from deedbook.continuity where writer is distinct from concat(tableoid, '/', xmin);
    alter table deedbook.continuity drop writer, add relation oid, add writer xid;
    update deedbook.continuity set relation = tableoid;
    update deedbook.continuity set writer = xmin;
end if;
end $version_3$;

