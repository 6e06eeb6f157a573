
-- The end of an upgrade, which needs the new functions -------------------------------------------

do $version_4$
declare
    granted record;
begin
-- It must not run as a superuser who applies this script: the owner can replace what it calls.
execute format('alter function deedbook.resume_for_claim owner to %s',
    (select relowner::regrole from pg_class where oid = 'deedbook.head'::regclass));

if (select revision from deedbook.head) = 4 then
    return;
end if;

revoke execute on function deedbook.resume_for_claim from public;

-- Every role keeps its access. Whoever could call a function may also call the functions that it
-- now uses, or that replace it. `register` exists with its old and its new arguments here.
for granted in select distinct needed, grantee, is_grantable
    from (values
        ('claim',        '{commit_durably, continuous_since, database_oid, resume_for_claim}'),
        ('close_gate',   '{commit_durably, database_oid, settle}'),
        ('guard',        '{continuous_since, database_oid, guarded, interruption, prepare_guard}'),
        ('interruption', '{continuous_since, database_oid}'),
        ('leave',        '{lock_beats}'),
        ('lock_head',    '{commit_durably}'),
        ('register',     '{lock_beats, "register(text, bigint, bigint, boolean, text)"}')
    ) uses (caller, callees), unnest(callees::text[]) needed,
        pg_proc, aclexplode(coalesce(proacl, acldefault('f', proowner)))
    where proname = caller
    and pronamespace = (select relnamespace from pg_class where oid = 'deedbook.head'::regclass)
loop
    execute format('grant execute on routine deedbook.%s to %s %s', granted.needed,
        coalesce(nullif(granted.grantee, 0)::regrole::text, 'public'),
        case when granted.is_grantable then 'with grant option' end);
end loop;

-- Likewise for the tables that old functions now use.
for granted in select needed, grantee
    from (values
        -- `guard` and `claim`
        ('SELECT', 'deedbook.fences',     'select on deedbook.continuity, deedbook.lossless'),
        -- `claim` and `settle`
        ('DELETE', 'deedbook.fences',     'update on deedbook.fences'),
        -- `interruption`
        ('SELECT', 'deedbook.continuity', 'select on deedbook.lossless'),
        -- `resume`
        ('DELETE', 'deedbook.continuity', 'select, update on deedbook.fences'),
        -- `register`
        ('INSERT', 'deedbook.sessions',   'select, update, delete on deedbook.loads')
    ) uses (held, relation, needed),
        pg_class, aclexplode(coalesce(relacl, acldefault('r', relowner)))
    where pg_class.oid = relation::regclass and privilege_type = held
loop
    execute format('grant %s to %s', granted.needed,
        coalesce(nullif(granted.grantee, 0)::regrole::text, 'public'));
end loop;

if to_regprocedure('deedbook.register(text, bigint, bigint, boolean)') is not null then
    drop function deedbook.register(text, bigint, bigint, boolean);
end if;

-- The prepared guard runs with the application's settings. Under `enable_seqscan = off`, a table
-- without an index would make it look so expensive that every run is JIT-compiled.
create index on deedbook.continuity (database);

alter table deedbook.head alter revision set default 4;
update deedbook.head set revision = 4;
end $version_4$;
