
-- The ownership log, sessions and load reports of one cluster: schema version 2.
--
-- These tables and functions are private to the engine. Each call is one READ COMMITTED transaction.
-- Writers lock the row of `head` until they commit, so positions are in commit order.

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
insert into deedbook.head (version) values (2);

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
    beats      bigint not null default 0,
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

-- Restarts, failovers and restores --------------------------------------------------------------

-- Evidence that no commit was lost. PostgreSQL keeps the row of an unlogged table across a clean
-- restart only: a crash, a standby and a base backup do not have it. Restoring a dump changes
-- `writer`, and copying the database changes `database`. The xmin alone would not do: a new server
-- that was set up like the old one restores the row under the same transaction ID.
create unlogged table deedbook.continuity (
    started  timestamptz not null,
    database oid not null,
    writer   text
);

create function deedbook.database_oid() returns oid language plpgsql stable as $$
begin
    return (select oid from pg_database where datname = current_database());
end $$;

create function deedbook.mark_continuity() returns void language sql as $$
    delete from deedbook.continuity;
    insert into deedbook.continuity values (pg_postmaster_start_time(), deedbook.database_oid());
    update deedbook.continuity set writer = concat(tableoid, '/', xmin);
$$;
select deedbook.mark_continuity();

-- What happened to the server since the last `resume`: nothing (null), 'restart' or 'loss'. `seen`
-- is the highest position that the caller has read or written.
create function deedbook.interruption(h deedbook.head, seen bigint) returns text
language plpgsql stable as $$
declare
    since timestamptz;
begin
    select started into since from deedbook.continuity
        where writer = concat(tableoid, '/', xmin) and database = deedbook.database_oid();
    if not found or (not h.recovering and seen > 0 and seen >= h.floor
            and not exists (select from deedbook.records where position = seen)) then
        return 'loss';
    end if;
    return case when since <> pg_postmaster_start_time() then 'restart' end;
end $$;

-- Runs before every other call, in its transaction.
create function deedbook.enter(log_id uuid, seen bigint) returns void language plpgsql stable as $$
declare
    h deedbook.head;
begin
    if pg_is_in_recovery() then
        raise 'the server is a standby' using errcode = 'read_only_sql_transaction';
    end if;
    select * into strict h from deedbook.head;
    if h.log <> log_id then
        raise '%', replace(h.log::text, '-', '') using errcode = 'DB002',
            detail = 'The schema now holds this other log.';
    elsif deedbook.interruption(h, seen) is not null then
        raise 'the server was restarted or replaced' using errcode = 'DB003';
    end if;
end $$;

create function deedbook.lock_head() returns deedbook.head language plpgsql
set lock_timeout = '5s' as $$
declare
    h deedbook.head;
begin
    -- A SET clause would be undone before the commit.
    if current_setting('synchronous_commit') in ('off', 'local') then
        perform set_config('synchronous_commit', 'on', true);
    end if;
    select * into strict h from deedbook.head for update;
    return h;
end $$;

-- Locks `head` to append. Nothing is appended while the cluster recovers.
create function deedbook.lock_log() returns deedbook.head language plpgsql as $$
declare
    h deedbook.head := deedbook.lock_head();
begin
    if h.recovering then
        raise 'the cluster is recovering from a failover or restore' using errcode = 'DB004';
    end if;
    return h;
end $$;

-- Continues after an interruption. Positions jump to the time in microseconds, above any that were
-- lost. After a possible loss all sessions end, and the log stays closed until a broker has waited
-- out every lease and has published a snapshot, which replaces the table of every reader.
create function deedbook.resume(seen bigint) returns void language plpgsql as $$
declare
    h deedbook.head := deedbook.lock_head();
    what text := deedbook.interruption(h, seen);
    jump bigint := greatest(h.next + 1, seen + 2, extract(epoch from clock_timestamp()) * 1e6);
begin
    if what is null then
        return;
    end if;
    update deedbook.head set next = jump;
    -- Time without a server does not count towards expiry.
    update deedbook.sessions set beats = jump;
    if what = 'loss' then
        update deedbook.head set recovering = true, leader = null, epoch = null;
        with ended as (delete from deedbook.sessions returning token)
        insert into deedbook.ended_sessions select token, 'expired', 'infinity' from ended;
    end if;
    perform deedbook.mark_continuity();
end $$;

-- The log ---------------------------------------------------------------------------------------

-- Lets an unused log continue another one. False if it has been used.
create function deedbook.begin_after(last bigint) returns boolean language plpgsql as $$
declare
    h deedbook.head := deedbook.lock_head();
begin
    if h.horizon > 0 or exists (select from deedbook.records) then
        return false;
    end if;
    update deedbook.head set next = greatest(next, last + 1), recovering = false;
    return true;
end $$;

create type deedbook.entry as (
    session bigint, counter bigint, if_session bigint, if_epoch bigint, body bytea
);

-- One row for each entry: its position, or null if its condition does not hold.
create function deedbook.append(entries deedbook.entry[]) returns table (at bigint, already boolean)
language plpgsql as $$
declare
    h deedbook.head := deedbook.lock_log();
    e deedbook.entry;
begin
    foreach e in array entries loop
        select position into at from deedbook.records
            where subject = e.session and counter = e.counter;
        already := found;
        if not already and (e.if_epoch is null or e.if_epoch = h.epoch) and (e.if_session is null
                or exists (select from deedbook.sessions where token = e.if_session)) then
            at := h.next;
            h.next := h.next + 1;
            insert into deedbook.records values (at, 'entry', e.session, e.counter, e.body);
        end if;
        return next;
    end loop;
    update deedbook.head set next = h.next;
end $$;

-- A page of records from a position on. The kind of the last row is 'more' if another page follows,
-- 'trimmed' if the records are gone, and otherwise 'end', with the position of the next record.
-- STABLE, so all of it is one snapshot.
create function deedbook.read(first bigint) returns table (at bigint, what text, who bigint, hex text)
language plpgsql stable as $$
declare
    content bytea;
    bytes bigint := 0;
begin
    select floor, 'trimmed' into at, what from deedbook.head where floor > first;
    if found then
        return next;
        return;
    end if;
    for at, what, who, content in select position, kind, subject, body from deedbook.records
            where position >= first order by position limit 2000 loop
        if bytes > 1 << 20 then
            what := 'more';
            hex := null;
            return next;
            return;
        end if;
        bytes := bytes + 1024 + coalesce(length(content), 0);
        hex := encode(content, 'hex');
        return next;
    end loop;
    return query select next, 'end', null::bigint, null from deedbook.head;
end $$;

-- Deletes a portion of the records below a position, if the snapshot covers them. Returns the
-- horizon of the snapshot, and whether any are left.
create function deedbook.trim(below bigint, out covered bigint, out more boolean)
language plpgsql as $$
begin
    covered := (deedbook.lock_head()).horizon;
    if below <= covered then
        update deedbook.head set floor = below where floor < below;
        delete from deedbook.records where position in (select position from deedbook.records
            where position < below order by position limit 2000);
    end if;
    more := exists (select from deedbook.records where position < below);
end $$;

-- Snapshots -------------------------------------------------------------------------------------

-- Why a snapshot cannot be published; null if it can. Epoch 0 is the snapshot that ends a recovery.
create function deedbook.refusal(h deedbook.head, wanted bigint, by_epoch bigint,
    out why text, out at bigint) language plpgsql as $$
begin
    if (by_epoch = h.epoch or (by_epoch = 0 and h.recovering and wanted = h.next)) is not true then
        why := 'fenced';
    elsif wanted <= h.horizon then
        select 'stale', h.horizon into why, at;
    elsif wanted > h.next then
        select 'beyond', h.next into why, at;
    end if;
end $$;

create function deedbook.publish(wanted bigint, by_epoch bigint, mine bigint, total bigint,
    out why text, out at bigint) language plpgsql as $$
declare
    h deedbook.head := deedbook.lock_head();
begin
    select * into why, at from deedbook.refusal(h, wanted, by_epoch);
    if why is null and total <> (select count(*) from deedbook.blocks where attempt = mine) then
        why := 'incomplete';
    end if;
    if why is not null then
        return;
    end if;
    update deedbook.head set horizon = wanted, attempt = mine, blocks = total;
    -- The previous snapshot stays, for readers that are loading it.
    delete from deedbook.blocks
        where horizon <= wanted and attempt <> mine and attempt is distinct from h.attempt;
    if h.recovering then
        update deedbook.head set recovering = false, floor = wanted;
        update deedbook.ended_sessions set keep_until = now() + h.ttl_ms * interval '6 ms';
    end if;
end $$;

-- Sessions and leadership -----------------------------------------------------------------------

-- Appends a membership record. The caller holds the lock of `head`.
create function deedbook.record_member(what text, who bigint, name text default null) returns bigint
language sql as $$
    with moved as (update deedbook.head set next = next + 1, newest_member = next returning next)
    insert into deedbook.records select next - 1, what, who, null, convert_to(name, 'UTF8') from moved
    returning position;
$$;

create function deedbook.drain(session bigint) returns bigint language plpgsql as $$
begin
    perform deedbook.lock_head();
    update deedbook.sessions set draining = true where token = session;
    return case when found then deedbook.record_member('draining', session) end;
end $$;

create function deedbook.register(name text, knows bigint, ttl bigint, is_guest boolean)
returns bigint language plpgsql as $$
declare
    replaced deedbook.sessions;
    session bigint;
begin
    perform deedbook.lock_log();
    delete from deedbook.sessions where broker = name returning * into replaced;
    if found then
        update deedbook.head set leader = null, epoch = null where leader = replaced.token;
        delete from deedbook.ended_sessions where keep_until < now();
        insert into deedbook.ended_sessions values (replaced.token, 'replaced',
            now() + replaced.ttl_ms * interval '6 ms', replaced.beats, replaced.ttl_ms);
    end if;
    session := deedbook.record_member('joined', null, name);
    insert into deedbook.sessions (token, broker, rules, ttl_ms) values (session, name, knows, ttl);
    if is_guest then
        perform deedbook.drain(session);
    else
        update deedbook.head set ttl_ms = (select max(ttl_ms) from deedbook.sessions);
    end if;
    return session;
end $$;

-- A heartbeat waits neither for `head` nor for the disk: whatever loses it ends all sessions.
create function deedbook.renew(session bigint) returns void language sql as $$
    select set_config('synchronous_commit', 'off', true);
    update deedbook.sessions set beats = beats + 1, renewed_at = now() where token = session;
$$;

-- Ends a session. To expire one, pass the heartbeat count that has not changed for its TTL.
create function deedbook.leave(session bigint, reason text, if_beats bigint) returns bigint
language plpgsql as $$
declare
    ttl bigint;
begin
    perform deedbook.lock_head();
    delete from deedbook.sessions where token = session and beats = coalesce(if_beats, beats)
        returning ttl_ms into ttl;
    if not found then
        -- It may have been replaced, which does not end its lease.
        update deedbook.ended_sessions set how = 'expired' where token = session and beats = if_beats;
        return null;
    end if;
    update deedbook.head set leader = null, epoch = null where leader = session;
    delete from deedbook.ended_sessions where keep_until < now();
    if reason is not null then
        insert into deedbook.ended_sessions values (session, reason, now() + ttl * interval '6 ms');
    end if;
    return deedbook.record_member('left', session);
end $$;

create function deedbook.campaign(session bigint, out alive boolean, out elected bigint)
language plpgsql as $$
declare
    h deedbook.head := deedbook.lock_head();
begin
    alive := exists (select from deedbook.sessions where token = session);
    if alive and h.leader is null then
        elected := deedbook.record_member('elected', session);
        update deedbook.head set leader = session, epoch = elected;
    end if;
end $$;

create function deedbook.resign(ending bigint) returns bigint language plpgsql as $$
begin
    perform deedbook.lock_head();
    update deedbook.head set leader = null, epoch = null where epoch = ending;
    return case when found then deedbook.record_member('resigned', ending) end;
end $$;

-- Membership as of one snapshot. `number` is the epoch of the leader, or the heartbeat count of a
-- session.
create view deedbook.members (kind, token, number, ttl_ms, rules, broker, overdue) as
    select case when draining then 'draining' else 'active' end, token, beats, ttl_ms, rules, broker,
        renewed_at + ttl_ms * interval '1 ms' < now() from deedbook.sessions
    union all select how, token, beats, ttl_ms, null, null, null from deedbook.ended_sessions
        where keep_until > now()
    union all select 'leader', leader, epoch, null, null, null, null from deedbook.head
        where leader is not null
    union all select 'recovering', next, null, ttl_ms, null, null, null from deedbook.head
        where recovering
    union all select 'newest', newest_member, null, null, null, null, null from deedbook.head;

-- Load reports ----------------------------------------------------------------------------------

create function deedbook.put_load(name text, new_stamp bigint, body bytea) returns void
language sql as $$
    select set_config('synchronous_commit', 'off', true);
    insert into deedbook.loads values (name, new_stamp, body) on conflict (broker)
        do update set stamp = new_stamp, report = body, published_at = now();
    delete from deedbook.loads where broker in (select broker from deedbook.loads
        where published_at < now() - interval '1 hour' for update skip locked);
$$;

-- The reports of the last three minutes, without the bodies that the caller has already.
create function deedbook.get_loads(known bigint[]) returns table (name text, number bigint, hex text)
language sql stable as $$
    select broker, stamp, case when stamp <> all (known) then encode(report, 'hex') end
    from deedbook.loads where published_at > now() - interval '3 minutes';
$$;
