SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;
CREATE SCHEMA deedbook;
CREATE TYPE deedbook.entry AS (
	session bigint,
	counter bigint,
	if_session bigint,
	if_epoch bigint,
	body bytea
);
CREATE FUNCTION deedbook.append(entries deedbook.entry[]) RETURNS TABLE(at bigint, already boolean)
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
declare
    h "deedbook".head := "deedbook".lock_log();
    e "deedbook".entry;
begin
    foreach e in array entries loop
        select position into at from "deedbook".records
            where subject = e.session and counter = e.counter;
        already := found;
        if not already and (e.if_epoch is null or e.if_epoch = h.epoch) and (e.if_session is null
                or exists (select from "deedbook".sessions where token = e.if_session)) then
            at := h.next;
            h.next := h.next + 1;
            insert into "deedbook".records values (at, 'entry', e.session, e.counter, e.body);
        end if;
        return next;
    end loop;
    update "deedbook".head set next = h.next where one;
end $$;
CREATE FUNCTION deedbook.begin_after(last bigint) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
declare
    h "deedbook".head := "deedbook".lock_head();
begin
    if h.horizon > 0 or exists (select from "deedbook".records) then
        return false;
    end if;
    update "deedbook".head set next = greatest(next, last + 1), recovering = false;
    return true;
end $$;
CREATE FUNCTION deedbook.campaign(session bigint, OUT alive boolean, OUT elected bigint) RETURNS record
    LANGUAGE plpgsql
    AS $$
declare
    h "deedbook".head := "deedbook".lock_head();
begin
    alive := exists (select from "deedbook".sessions where token = session);
    if alive and h.leader is null then
        elected := "deedbook".record_member('elected', session);
        update "deedbook".head set leader = session, epoch = elected;
    else
        -- Nothing has changed, so the other candidates need not wait for the disk.
        perform set_config('synchronous_commit', 'off', true);
    end if;
end $$;
CREATE FUNCTION deedbook.claim(namespace text, first_key bigint, last_key bigint, fence bigint, patience interval DEFAULT '00:00:01'::interval) RETURNS void
    LANGUAGE plpgsql
    SET jit TO 'off'
    AS $$
declare
    deadline timestamptz := clock_timestamp() + patience;
    earlier record;
begin
    if (first_key between 0 and last_key and last_key <= 4294967295 and fence >= 0) is not true then
        raise 'claim requires a fence, and keys in order from 0 to 4294967295'
            using errcode = 'invalid_parameter_value';
    elsif current_setting('transaction_isolation') <> 'read committed' then
        raise 'claim requires READ COMMITTED' using errcode = 'invalid_transaction_state';
    end if;
    perform "deedbook".commit_durably();
    -- A client that is paused before its COMMIT would block every claim of the namespace.
    perform set_config('idle_in_transaction_session_timeout', '2s', true);
    -- Beside a cluster on another engine, nobody else notices a failover or restore.
    if not exists (select from "deedbook".continuous_since()) then
        perform "deedbook".resume_for_claim();
    end if;
    perform pg_advisory_xact_lock("deedbook".gate(namespace, -1, 0));
    -- The usual takeover: the same range has a lower fence, and no transaction of it is open.
    update "deedbook".fences f set fence = claim.fence
        where (f.namespace, f.first_key) = (claim.namespace, claim.first_key)
        and case when f.last_key = claim.last_key and f.fence between 0 and claim.fence - 1
            then pg_try_advisory_xact_lock("deedbook".gate(f.namespace, f.first_key, f.fence)) end;
    if found then
        return;
    end if;
    -- The ranges are disjoint, so at most one begins below this one and reaches into it. Higher
    -- fences come first: a stale claim fails before it disturbs anyone.
    for earlier in select *, greatest(f.fence, ~f.fence) claimed from "deedbook".fences f
        where f.namespace = claim.namespace and f.last_key >= claim.first_key
        and f.first_key <= claim.last_key
        and f.first_key >= coalesce((select max(g.first_key) from "deedbook".fences g
            where g.namespace = claim.namespace and g.first_key <= claim.first_key), 0)
        order by claimed desc, f.fence
    loop
        if earlier.claimed > fence then
            raise 'fence % is stale: fence % has claimed these keys', fence, earlier.claimed
                using errcode = 'DB001';
        elsif earlier.fence = ~fence then
            raise 'fence % is from before a failover or restore', fence using errcode = 'DB001';
        end if;
        perform "deedbook".close_gate(
            "deedbook".gate(namespace, earlier.first_key, earlier.claimed), deadline);
        delete from "deedbook".fences f
            where f.namespace = claim.namespace and f.first_key = earlier.first_key;
        if earlier.first_key < first_key then
            insert into "deedbook".fences
                values (namespace, earlier.first_key, first_key - 1, earlier.fence);
        end if;
        if earlier.last_key > last_key then
            insert into "deedbook".fences
                values (namespace, last_key + 1, earlier.last_key, earlier.fence);
        end if;
    end loop;
    insert into "deedbook".fences values (namespace, first_key, last_key, fence);
end $$;
CREATE FUNCTION deedbook.close_gate(gate bigint, deadline timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    SET lock_timeout TO '0'
    SET jit TO 'off'
    AS $$
declare
    wait_ms integer;
    holders integer[];
    role text := current_setting('role');
begin
    loop
        wait_ms := least(greatest(50, extract(epoch from deadline - clock_timestamp()) * 1000), 2e9);
        begin
            perform set_config('lock_timeout', wait_ms::text, true);
            perform pg_advisory_xact_lock(gate);
            return;
        exception when lock_not_available then
            select array_agg(pid) into holders from pg_locks
                where locktype = 'advisory' and granted and objsubid = 1
                and database = "deedbook".database_oid()
                and (classid::bigint << 32 | objid::bigint) = gate;
            begin
                perform pg_terminate_backend(unnest(holders));
            exception when insufficient_privilege then
                -- After SET ROLE, only the role that logged in may end its own connections.
                perform set_config('role', 'none', true);
                perform pg_terminate_backend(unnest(holders));
                perform set_config('role', role, true);
            end;
        end;
    end loop;
end $$;
CREATE FUNCTION deedbook.commit_durably() RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
    if current_setting('synchronous_commit') in ('off', 'local') then
        perform set_config('synchronous_commit', 'on', true);
    end if;
end $$;
CREATE FUNCTION deedbook.continuous_since() RETURNS SETOF timestamp with time zone
    LANGUAGE sql STABLE
    AS $$
    select started from "deedbook".continuity
        where writer = xmin and relation = tableoid and database = "deedbook".database_oid();
$$;
CREATE FUNCTION deedbook.database_oid() RETURNS oid
    LANGUAGE plpgsql IMMUTABLE
    AS $$
begin
    return (select oid from pg_database where datname = current_database());
end $$;
CREATE FUNCTION deedbook.declare_loss() RETURNS void
    LANGUAGE sql
    SET jit TO 'off'
    AS $$
    select "deedbook".lock_head();
    delete from "deedbook".continuity;
    update "deedbook".lossless set writer = null;
    select "deedbook".resume(0);
$$;
CREATE FUNCTION deedbook.declare_lossless(is_lossless boolean DEFAULT true) RETURNS void
    LANGUAGE sql STRICT
    SET jit TO 'off'
    AS $$
    select "deedbook".resume(0);
    delete from "deedbook".lossless;
    insert into "deedbook".lossless select "deedbook".database_oid() where is_lossless;
    select "deedbook".mark_continuity();
$$;
CREATE FUNCTION deedbook.drain(session bigint) RETURNS bigint
    LANGUAGE plpgsql
    AS $$
begin
    perform "deedbook".lock_head();
    update "deedbook".sessions set draining = true where token = session;
    return case when found then "deedbook".record_member('draining', session) end;
end $$;
CREATE FUNCTION deedbook.enter(log_id uuid, seen bigint) RETURNS void
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
declare
    h "deedbook".head;
begin
    if pg_is_in_recovery() then
        raise 'the server is a standby' using errcode = 'read_only_sql_transaction';
    end if;
    select * into strict h from "deedbook".head where one;
    if h.log <> log_id then
        raise '%', replace(h.log::text, '-', '') using errcode = 'DB002',
            detail = 'The schema now holds this other log.';
    elsif "deedbook".interruption(h, seen) is not null then
        raise 'the server was restarted or replaced' using errcode = 'DB003';
    end if;
end $$;
CREATE FUNCTION deedbook.gate(namespace text, first_key bigint, fence bigint) RETURNS bigint
    LANGUAGE sql IMMUTABLE
    AS $$
    select hashtextextended('"deedbook".fences/' || namespace || '/' || first_key::text, fence);
$$;
CREATE FUNCTION deedbook.get_loads(known bigint[]) RETURNS TABLE(name text, number bigint, hex text)
    LANGUAGE sql STABLE
    AS $$
    select broker, stamp, case when stamp <> all (known) then encode(report, 'hex') end
    from "deedbook".loads where published_at > now() - interval '3 minutes';
$$;
CREATE FUNCTION deedbook.guard(namespace text, first_key bigint, last_key bigint, fence bigint) RETURNS void
    LANGUAGE plpgsql
    SET jit TO 'off'
    AS $$
begin
    -- The usual case runs one query, whose snapshot is taken after the lock.
    if current_setting('transaction_isolation') = 'read committed' and not pg_is_in_recovery()
            and pg_try_advisory_xact_lock_shared("deedbook".gate(namespace, first_key, fence)) then
        perform from "deedbook".fences f, "deedbook".continuous_since()
            where (f.namespace, f.first_key, f.last_key, f.fence)
            = (guard.namespace, guard.first_key, guard.last_key, guard.fence);
        if found then
            return;
        end if;
    end if;
    perform pg_advisory_xact_lock_shared("deedbook".gate(namespace, first_key, fence));
    if pg_is_in_recovery() then
        raise 'the server is a standby' using errcode = 'read_only_sql_transaction';
    elsif "deedbook".interruption(null, 0) = 'loss' then
        raise 'fence % is from before a failover or restore', fence using errcode = 'DB001';
    elsif current_setting('transaction_isolation') = 'read committed' then
        perform from "deedbook".fences f where (f.namespace, f.first_key, f.last_key, f.fence)
            = (guard.namespace, guard.first_key, guard.last_key, guard.fence);
    else
        -- The snapshot may be older than a claim. Locking the row then fails with SQLSTATE 40001.
        perform from "deedbook".fences f where (f.namespace, f.first_key, f.last_key, f.fence)
            = (guard.namespace, guard.first_key, guard.last_key, guard.fence) for share;
    end if;
    if not found then
        raise 'fence % is stale or has not claimed these keys', fence using errcode = 'DB001';
    end if;
end $$;
CREATE PROCEDURE deedbook.guarded(IN namespace text, IN first_key bigint, IN last_key bigint, IN fence bigint)
    LANGUAGE plpgsql
    AS $$
declare
    passed text := "deedbook".guard(namespace, first_key, last_key, fence);
begin
end $$;
SET default_tablespace = '';
SET default_table_access_method = heap;
CREATE TABLE deedbook.head (
    one boolean DEFAULT true NOT NULL,
    version integer NOT NULL,
    log uuid DEFAULT gen_random_uuid() NOT NULL,
    next bigint DEFAULT 1 NOT NULL,
    floor bigint DEFAULT 0 NOT NULL,
    newest_member bigint DEFAULT 0 NOT NULL,
    leader bigint,
    epoch bigint,
    horizon bigint DEFAULT 0 NOT NULL,
    attempt bigint,
    blocks bigint,
    ttl_ms bigint DEFAULT 0 NOT NULL,
    recovering boolean DEFAULT false NOT NULL,
    revision integer DEFAULT 4 NOT NULL,
    CONSTRAINT head_one_check CHECK (one)
);
CREATE FUNCTION deedbook.interruption(h deedbook.head, seen bigint) RETURNS text
    LANGUAGE plpgsql STABLE
    AS $$
declare
    since timestamptz;
begin
    select * into since from "deedbook".continuous_since();
    if not found then
        perform from "deedbook".lossless
            where writer = concat(tableoid, '/', xmin) and database = "deedbook".database_oid();
    end if;
    if not found then
        return 'loss';
    end if;
    -- A statement of its own, so that callers of `guard` need no privilege on `records`.
    if seen > 0 and not h.recovering and seen >= h.floor then
        if not exists (select from "deedbook".records where position = seen) then
            return 'loss';
        end if;
    end if;
    return case when since is distinct from pg_postmaster_start_time() then 'restart' end;
end $$;
CREATE FUNCTION deedbook.leave(session bigint, reason text, if_beats bigint) RETURNS bigint
    LANGUAGE plpgsql
    AS $$
declare
    ttl bigint;
begin
    perform "deedbook".lock_head();
    if if_beats is null or if_beats = "deedbook".lock_beats(session) then
        delete from "deedbook".sessions where token = session returning ttl_ms into ttl;
    end if;
    if ttl is null then
        -- It may have been replaced, which does not end its lease.
        update "deedbook".ended_sessions set how = 'expired' where token = session and beats = if_beats;
        return null;
    end if;
    update "deedbook".head set leader = null, epoch = null where leader = session;
    delete from "deedbook".ended_sessions where keep_until < now();
    if reason is not null then
        insert into "deedbook".ended_sessions values (session, reason, now() + ttl * interval '6 ms');
    end if;
    return "deedbook".record_member('left', session);
end $$;
CREATE FUNCTION deedbook.lock_beats(session bigint) RETURNS bigint
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$
declare
    base bigint;
begin
    select beats into base from "deedbook".sessions where token = session for update;
    return base + coalesce(
        (select beat from "deedbook".heartbeats where token = session order by beat desc limit 1), 0);
end $$;
CREATE FUNCTION deedbook.lock_head() RETURNS deedbook.head
    LANGUAGE plpgsql
    SET lock_timeout TO '5s'
    AS $$
declare
    h "deedbook".head;
begin
    perform "deedbook".commit_durably();
    select * into strict h from "deedbook".head where one for update;
    return h;
end $$;
CREATE FUNCTION deedbook.lock_log() RETURNS deedbook.head
    LANGUAGE plpgsql
    AS $$
declare
    h "deedbook".head := "deedbook".lock_head();
begin
    if h.recovering then
        raise 'the cluster is recovering from a failover or restore' using errcode = 'DB004';
    end if;
    return h;
end $$;
CREATE FUNCTION deedbook.mark_continuity() RETURNS void
    LANGUAGE sql
    AS $$
    delete from "deedbook".continuity;
    insert into "deedbook".continuity values (pg_postmaster_start_time(), "deedbook".database_oid());
    update "deedbook".continuity set relation = tableoid, writer = xmin;
    update "deedbook".lossless set database = "deedbook".database_oid();
    update "deedbook".lossless set writer = concat(tableoid, '/', xmin);
$$;
CREATE FUNCTION deedbook.prepare_guard(name text) RETURNS void
    LANGUAGE plpgsql
    AS $_$
begin
    execute format('prepare %I', name) || $sql$(text, bigint, bigint, bigint) as select where case
        when case when pg_try_advisory_xact_lock_shared("deedbook".gate($1, $2, $4))
            then exists (select from "deedbook".fences f, "deedbook".continuous_since()
                where (f.namespace, f.first_key, f.last_key, f.fence) = ($1, $2, $3, $4)
                and f.xmax = '0') end then false
        else "deedbook".guard($1, $2, $3, $4) is null end$sql$;
exception when duplicate_prepared_statement then
    return;
end $_$;
CREATE FUNCTION deedbook.publish(wanted bigint, by_epoch bigint, mine bigint, total bigint, OUT why text, OUT at bigint) RETURNS record
    LANGUAGE plpgsql
    AS $$
declare
    h "deedbook".head := "deedbook".lock_head();
begin
    select * into why, at from "deedbook".refusal(h, wanted, by_epoch);
    if why is null and total <> (select count(*) from "deedbook".blocks where attempt = mine) then
        why := 'incomplete';
    end if;
    if why is not null then
        return;
    end if;
    update "deedbook".head set horizon = wanted, attempt = mine, blocks = total;
    -- The previous snapshot stays, for readers that are loading it.
    delete from "deedbook".blocks
        where horizon <= wanted and attempt <> mine and attempt is distinct from h.attempt;
    if h.recovering then
        update "deedbook".head set recovering = false, floor = wanted;
        update "deedbook".ended_sessions set keep_until = now() + h.ttl_ms * interval '6 ms';
    end if;
end $$;
CREATE FUNCTION deedbook.put_load(name text, new_stamp bigint, body bytea) RETURNS void
    LANGUAGE sql
    AS $$
    select set_config('synchronous_commit', 'off', true);
    insert into "deedbook".loads values (name, new_stamp, body) on conflict (broker)
        do update set stamp = new_stamp, report = body, published_at = now();
$$;
CREATE FUNCTION deedbook.read(first bigint) RETURNS TABLE(at bigint, what text, who bigint, hex text)
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$
declare
    content bytea;
    bytes bigint := 0;
begin
    select floor, 'trimmed' into at, what from "deedbook".head where one and floor > first;
    if found then
        return next;
        return;
    end if;
    for at, what, who, content in select position, kind, subject, body from "deedbook".records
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
    return query select next, 'end', null::bigint, null from "deedbook".head where one;
end $$;
CREATE FUNCTION deedbook.record_member(what text, who bigint, name text DEFAULT NULL::text) RETURNS bigint
    LANGUAGE sql
    AS $$
    with moved as (update "deedbook".head set next = next + 1, newest_member = next returning next)
    insert into "deedbook".records select next - 1, what, who, null, convert_to(name, 'UTF8') from moved
    returning position;
$$;
CREATE FUNCTION deedbook.refusal(h deedbook.head, wanted bigint, by_epoch bigint, OUT why text, OUT at bigint) RETURNS record
    LANGUAGE plpgsql
    AS $$
begin
    if (by_epoch = h.epoch or (by_epoch = 0 and h.recovering and wanted = h.next)) is not true then
        why := 'fenced';
    elsif wanted <= h.horizon then
        select 'stale', h.horizon into why, at;
    elsif wanted > h.next then
        select 'beyond', h.next into why, at;
    end if;
end $$;
CREATE FUNCTION deedbook.register(name text, knows bigint, ttl bigint, is_guest boolean, announced text DEFAULT NULL::text) RETURNS bigint
    LANGUAGE plpgsql
    AS $$
declare
    replaced "deedbook".sessions;
    last_beats bigint;
    session bigint;
begin
    perform "deedbook".lock_log();
    delete from "deedbook".loads where broker in (select broker from "deedbook".loads
        where published_at < now() - interval '1 hour' for update skip locked);
    select "deedbook".lock_beats(token) into last_beats from "deedbook".sessions where broker = name;
    delete from "deedbook".sessions where broker = name returning * into replaced;
    if found then
        update "deedbook".head set leader = null, epoch = null where leader = replaced.token;
        delete from "deedbook".ended_sessions where keep_until < now();
        insert into "deedbook".ended_sessions values (replaced.token, 'replaced',
            now() + replaced.ttl_ms * interval '6 ms', last_beats, replaced.ttl_ms);
    end if;
    session := "deedbook".record_member('joined', null, name);
    insert into "deedbook".sessions (token, broker, rules, ttl_ms, metadata)
        values (session, name, knows, ttl, announced);
    if is_guest then
        perform "deedbook".drain(session);
    else
        update "deedbook".head set ttl_ms = (select max(ttl_ms) from "deedbook".sessions);
    end if;
    return session;
end $$;
CREATE FUNCTION deedbook.renew(session bigint) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$
declare
    newest bigint;
begin
    perform set_config('synchronous_commit', 'off', true);
    -- This waits for `lock_beats`, but not for `drain`.
    perform from "deedbook".sessions where token = session for key share;
    if not found then
        return;
    end if;
    select beat into newest from "deedbook".heartbeats where token = session
        order by beat desc limit 1;
    -- If a concurrent heartbeat wins, the count still changes after this one was sent.
    if found then
        update "deedbook".heartbeats set beat = beat + 1, renewed_at = now()
            where token = session and beat = newest;
    else
        insert into "deedbook".heartbeats values (session, 1) on conflict do nothing;
    end if;
end $$;
CREATE FUNCTION deedbook.resign(ending bigint) RETURNS bigint
    LANGUAGE plpgsql
    AS $$
begin
    perform "deedbook".lock_head();
    update "deedbook".head set leader = null, epoch = null where epoch = ending;
    return case when found then "deedbook".record_member('resigned', ending) end;
end $$;
CREATE FUNCTION deedbook.resume(seen bigint) RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
    h "deedbook".head := "deedbook".lock_head();
    what text := "deedbook".interruption(h, seen);
    jump bigint := greatest(h.next + 1, seen + 2, extract(epoch from clock_timestamp()) * 1e6);
begin
    if what is null then
        return;
    end if;
    update "deedbook".head set next = jump;
    -- Time without a server does not count towards expiry.
    update "deedbook".sessions set beats = jump;
    if what = 'loss' then
        update "deedbook".head set recovering = true, leader = null, epoch = null;
        with ended as (delete from "deedbook".sessions returning token)
        insert into "deedbook".ended_sessions select token, 'expired', 'infinity' from ended;
        update "deedbook".fences set fence = ~fence where fence >= 0;
    end if;
    perform "deedbook".mark_continuity();
end $$;
CREATE FUNCTION deedbook.resume_for_claim() RETURNS void
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    select "deedbook".resume(0) where not exists (select from "deedbook".continuous_since());
$$;
CREATE FUNCTION deedbook.settle(namespace text, first_key bigint, last_key bigint, fence bigint, patience interval DEFAULT '00:00:01'::interval) RETURNS void
    LANGUAGE plpgsql
    SET jit TO 'off'
    AS $$
begin
    perform "deedbook".close_gate(
        "deedbook".gate(namespace, first_key, fence), clock_timestamp() + patience);
    -- A commit that was terminated may not have reached the standby. This one waits until it has.
    perform "deedbook".commit_durably();
    perform from "deedbook".fences f
        where (f.namespace, f.first_key) = (settle.namespace, settle.first_key) for key share;
end $$;
CREATE FUNCTION deedbook."trim"(below bigint, OUT covered bigint, OUT more boolean) RETURNS record
    LANGUAGE plpgsql
    AS $$
begin
    covered := ("deedbook".lock_head()).horizon;
    if below <= covered then
        update "deedbook".head set floor = below where floor < below;
        delete from "deedbook".records where position in (select position from "deedbook".records
            where position < below order by position limit 2000);
    end if;
    more := exists (select from "deedbook".records where position < below);
end $$;
CREATE TABLE deedbook.blocks (
    attempt bigint NOT NULL,
    number bigint NOT NULL,
    horizon bigint NOT NULL,
    body bytea NOT NULL
);
CREATE UNLOGGED TABLE deedbook.continuity (
    started timestamp with time zone NOT NULL,
    database oid NOT NULL,
    relation oid,
    writer xid
);
CREATE TABLE deedbook.ended_sessions (
    token bigint NOT NULL,
    how text NOT NULL,
    keep_until timestamp with time zone NOT NULL,
    beats bigint,
    ttl_ms bigint
);
CREATE TABLE deedbook.fences (
    namespace text NOT NULL,
    first_key bigint NOT NULL,
    last_key bigint NOT NULL,
    fence bigint NOT NULL,
    CONSTRAINT fences_check CHECK (((0 <= first_key) AND (first_key <= last_key) AND (last_key <= '4294967295'::bigint)))
);
CREATE TABLE deedbook.heartbeats (
    token bigint NOT NULL,
    beat bigint NOT NULL,
    renewed_at timestamp with time zone DEFAULT now() NOT NULL
);
CREATE TABLE deedbook.loads (
    broker text NOT NULL,
    stamp bigint NOT NULL,
    report bytea NOT NULL,
    published_at timestamp with time zone DEFAULT now() NOT NULL
);
CREATE TABLE deedbook.lossless (
    database oid NOT NULL,
    writer text
);
CREATE TABLE deedbook.sessions (
    token bigint NOT NULL,
    broker text NOT NULL,
    rules bigint NOT NULL,
    ttl_ms bigint NOT NULL,
    draining boolean DEFAULT false NOT NULL,
    beats bigint DEFAULT 0 NOT NULL,
    renewed_at timestamp with time zone DEFAULT now() NOT NULL,
    metadata text
);
CREATE VIEW deedbook.members AS
 SELECT
        CASE
            WHEN s.draining THEN 'draining'::text
            ELSE 'active'::text
        END AS kind,
    s.token,
    (s.beats + COALESCE(newest.beat, (0)::bigint)) AS number,
    s.ttl_ms,
    s.rules,
    s.broker,
    ((COALESCE(newest.renewed_at, s.renewed_at) + ((s.ttl_ms)::double precision * '00:00:00.001'::interval)) < now()) AS overdue,
    s.metadata
   FROM (deedbook.sessions s
     LEFT JOIN LATERAL ( SELECT heartbeats.beat,
            heartbeats.renewed_at
           FROM deedbook.heartbeats
          WHERE (heartbeats.token = s.token)
          ORDER BY heartbeats.beat DESC
         LIMIT 1) newest ON (true))
  WHERE (s.token IS NOT NULL)
UNION ALL
 SELECT ended_sessions.how AS kind,
    ended_sessions.token,
    ended_sessions.beats AS number,
    ended_sessions.ttl_ms,
    NULL::bigint AS rules,
    NULL::text AS broker,
    NULL::boolean AS overdue,
    NULL::text AS metadata
   FROM deedbook.ended_sessions
  WHERE ((ended_sessions.token IS NOT NULL) AND (ended_sessions.keep_until > now()))
UNION ALL
 SELECT 'leader'::text AS kind,
    head.leader AS token,
    head.epoch AS number,
    NULL::bigint AS ttl_ms,
    NULL::bigint AS rules,
    NULL::text AS broker,
    NULL::boolean AS overdue,
    NULL::text AS metadata
   FROM deedbook.head
  WHERE ((head.one IS NOT NULL) AND (head.leader IS NOT NULL))
UNION ALL
 SELECT 'recovering'::text AS kind,
    head.next AS token,
    NULL::bigint AS number,
    head.ttl_ms,
    NULL::bigint AS rules,
    NULL::text AS broker,
    NULL::boolean AS overdue,
    NULL::text AS metadata
   FROM deedbook.head
  WHERE ((head.one IS NOT NULL) AND head.recovering)
UNION ALL
 SELECT 'newest'::text AS kind,
    head.newest_member AS token,
    NULL::bigint AS number,
    NULL::bigint AS ttl_ms,
    NULL::bigint AS rules,
    NULL::text AS broker,
    NULL::boolean AS overdue,
    NULL::text AS metadata
   FROM deedbook.head
  WHERE (head.one IS NOT NULL);
CREATE TABLE deedbook.records (
    "position" bigint NOT NULL,
    kind text NOT NULL,
    subject bigint,
    counter bigint,
    body bytea
);
ALTER TABLE ONLY deedbook.records ALTER COLUMN body SET STORAGE EXTERNAL;
COPY deedbook.blocks (attempt, number, horizon, body) FROM stdin;
1279165704186407867	0	9	\\x64656564736e617002000000090000000000000086d24395
1279165704186407867	1	9	\\x6b2b7e630000030002
1279165704186407867	2	9	\\xc6d36b5a01010b61636d652f6f726465727301010000
1279165704186407867	3	9	\\x3715a895010003613a3102010001
1279165704186407867	4	9	\\x1167c5d30003020000fc00000080070602000100fc00000080fcffffffff040000
1279165704186407867	5	9	\\x12a242d6000402
\.
COPY deedbook.continuity (started, database, relation, writer) FROM stdin;
2026-12-26 16:52:55.377067+00	16645	16694	63767
\.
COPY deedbook.ended_sessions (token, how, keep_until, beats, ttl_ms) FROM stdin;
11	closed	2026-12-25 20:22:44.546034+00	\N	\N
\.
COPY deedbook.fences (namespace, first_key, last_key, fence) FROM stdin;
acme/orders	0	2147483647	7
acme/orders	2147483648	4294967295	-9
\.
COPY deedbook.head (one, version, log, next, floor, newest_member, leader, epoch, horizon, attempt, blocks, ttl_ms, recovering, revision) FROM stdin;
t	2	73a9a71d-4d4d-4833-8837-cf3e60e27926	15	9	14	\N	\N	9	1279165704186407867	6	1000	f	4
\.
COPY deedbook.heartbeats (token, beat, renewed_at) FROM stdin;
1	2	2026-12-26 16:53:07.679746+00
\.
COPY deedbook.loads (broker, stamp, report, published_at) FROM stdin;
a:1	449965754671441979	\\x82a46c6f61648ca3637075c0a66d656d6f7279c0ad6469726563745f6d656d6f7279c0ac62616e6477696474685f696ec0ad62616e6477696474685f6f7574c0a77472616666696384af6d6573736167655f726174655f696ecb0000000000000000b06d6573736167655f726174655f6f7574cb0000000000000000ad7468726f7567687075745f696ecb0000000000000000ae7468726f7567687075745f6f7574cb0000000000000000a96c6f6e675f7465726dc0a762756e646c657380ac707265616c6c6f636174656480a8736d6f6f74686564c0a361676582a47365637300a56e616e6f7300ac73696e63655f756e6c6f6164c0a770726f66696c6583a66c6162656c7381a47a6f6e65a26575a76d65747269637380ac6d6f76655f7365636f6e647380	2026-12-25 20:22:38.55714+00
\.
COPY deedbook.lossless (database, writer) FROM stdin;
16645	16764/63767
\.
COPY deedbook.records ("position", kind, subject, counter, body) FROM stdin;
9	entry	1	1885580986155013	\\x7d6fa9ff040003613a31010b61636d652f6f72646572730200fc00000080fcffffffff0003623a31000001fd0500e008edb206000000010004010101
10	entry	2	1885580986155008	\\x183c9aea030003623a31010b61636d652f6f72646572730200fc00000080fcffffffff000002fd0000e008edb20600000001000901020002
11	joined	\N	\N	\\x62726f6b65722d353a38303830
12	draining	11	\N	\N
13	left	11	\N	\N
14	resigned	3	\N	\N
\.
COPY deedbook.sessions (token, broker, rules, ttl_ms, draining, beats, renewed_at, metadata) FROM stdin;
1	a:1	2	1000	f	0	2026-12-25 20:22:38.387327+00	\N
2	b:1	2	1000	f	0	2026-12-25 20:22:38.389405+00	\N
\.
ALTER TABLE ONLY deedbook.blocks
    ADD CONSTRAINT blocks_pkey PRIMARY KEY (attempt, number);
ALTER TABLE ONLY deedbook.ended_sessions
    ADD CONSTRAINT ended_sessions_pkey PRIMARY KEY (token);
ALTER TABLE ONLY deedbook.fences
    ADD CONSTRAINT fences_pkey PRIMARY KEY (namespace, first_key);
ALTER TABLE ONLY deedbook.head
    ADD CONSTRAINT head_pkey PRIMARY KEY (one);
ALTER TABLE ONLY deedbook.heartbeats
    ADD CONSTRAINT heartbeats_pkey PRIMARY KEY (token, beat);
ALTER TABLE ONLY deedbook.loads
    ADD CONSTRAINT loads_pkey PRIMARY KEY (broker);
ALTER TABLE ONLY deedbook.lossless
    ADD CONSTRAINT lossless_pkey PRIMARY KEY (database);
ALTER TABLE ONLY deedbook.records
    ADD CONSTRAINT records_pkey PRIMARY KEY ("position");
ALTER TABLE ONLY deedbook.records
    ADD CONSTRAINT records_subject_counter_key UNIQUE (subject, counter);
ALTER TABLE ONLY deedbook.sessions
    ADD CONSTRAINT sessions_broker_key UNIQUE (broker);
ALTER TABLE ONLY deedbook.sessions
    ADD CONSTRAINT sessions_pkey PRIMARY KEY (token);
CREATE INDEX continuity_database_idx ON deedbook.continuity USING btree (database);
CREATE INDEX loads_published_at_idx ON deedbook.loads USING btree (published_at);
ALTER TABLE ONLY deedbook.heartbeats
    ADD CONSTRAINT heartbeats_token_fkey FOREIGN KEY (token) REFERENCES deedbook.sessions(token) ON DELETE CASCADE;
