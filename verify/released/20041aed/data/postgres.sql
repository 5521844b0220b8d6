--
-- PostgreSQL database dump
--


-- Dumped from database version 15.18 (Debian 15.18-0+deb12u1)
-- Dumped by pg_dump version 15.18 (Debian 15.18-0+deb12u1)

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

--
-- Name: leasehold_once_remember(); Type: FUNCTION; Schema: public; Owner: -
--

CREATE FUNCTION public.leasehold_once_remember() RETURNS trigger
    LANGUAGE plpgsql
    AS $_$
BEGIN
    -- The session's search path may lead to the table of another schema.
    EXECUTE format(
        'INSERT INTO %s (work, scope, key, signature, state, effect, created_at_ms, due_at_ms, expires_at_ms,
             lease, token, leased_until_ms, request)
         VALUES ($1, $2, $3, $4, $5, ''null'', $6, $7, $7, '''', 0, 0, '''')', CAST(TG_RELID AS REGCLASS))
    USING OLD.work, OLD.scope, OLD.key, OLD.signature, OLD.state, OLD.created_at_ms,
        100000000000000 + LEAST(OLD.due_at_ms % 100000000000000, OLD.expires_at_ms);
    RETURN NULL;
END $_$;


SET default_tablespace = '';

SET default_table_access_method = heap;

--
-- Name: leasehold_fence; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.leasehold_fence (
    resource text NOT NULL,
    token bigint NOT NULL,
    leased_until_ms bigint DEFAULT 0 NOT NULL,
    holder text
);


--
-- Name: leasehold_once; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.leasehold_once (
    work text NOT NULL,
    scope text NOT NULL,
    key text NOT NULL,
    signature text NOT NULL,
    state text NOT NULL,
    lease text NOT NULL,
    token bigint NOT NULL,
    leased_until_ms bigint NOT NULL,
    request text NOT NULL,
    effect text,
    answer text,
    unknown_count bigint DEFAULT 0 NOT NULL,
    problem text,
    created_at_ms bigint NOT NULL,
    due_at_ms bigint NOT NULL,
    expires_at_ms bigint,
    step text,
    refusal text,
    CONSTRAINT leasehold_once_state_check CHECK ((state = ANY (ARRAY['PENDING'::text, 'PROCESSING'::text, 'COMPLETED'::text, 'FAILED'::text])))
);


--
-- Name: leasehold_outbox; Type: TABLE; Schema: public; Owner: -
--

CREATE TABLE public.leasehold_outbox (
    id bigint NOT NULL,
    topic text NOT NULL,
    key text NOT NULL,
    payload text NOT NULL,
    created_at_ms bigint NOT NULL,
    failures bigint DEFAULT 0 NOT NULL,
    problem text,
    due_at_ms bigint DEFAULT 0 NOT NULL,
    sent_at_ms bigint,
    dead_at_ms bigint,
    idempotency_key text,
    retry_at_ms bigint DEFAULT 0 NOT NULL,
    strikes bigint DEFAULT 0 NOT NULL
);


--
-- Name: leasehold_outbox_id_seq; Type: SEQUENCE; Schema: public; Owner: -
--

ALTER TABLE public.leasehold_outbox ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.leasehold_outbox_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Data for Name: leasehold_fence; Type: TABLE DATA; Schema: public; Owner: -
--

INSERT INTO public.leasehold_fence VALUES ('account:7', 7, 0, NULL);
INSERT INTO public.leasehold_fence VALUES ('leasehold_outbox', 1, 0, 'shop');


--
-- Data for Name: leasehold_once; Type: TABLE DATA; Schema: public; Owner: -
--

INSERT INTO public.leasehold_once VALUES ('orders', 'alice', 'order', '2634b9d229fe7d4220f68b02b759eff42e201cedb89a9b720d24bd0acf3ea152', 'COMPLETED', 'id:once:orders:alice:order', 1, 0, '"tea"', NULL, '7', 0, NULL, 1799414994906, 1799415004906, 4953014994910, NULL, NULL);
INSERT INTO public.leasehold_once VALUES ('invoices', 'bob', 'invoice', '2634b9d229fe7d4220f68b02b759eff42e201cedb89a9b720d24bd0acf3ea152', 'COMPLETED', '', 0, 0, '', 'null', NULL, 0, NULL, 1799414994917, 101799414994926, 101799414994926, NULL, NULL);
INSERT INTO public.leasehold_once VALUES ('parcels', '', 'silent', '2c603125b9012e8a3c6fe8969952caa9b81d0ebfb5941e4499f2805ad798d5f4', 'PROCESSING', 'id:once:parcels::silent', 843679373, 0, '"silent"', NULL, NULL, 1, 'no answer', 1799414995048, 1799414995550, NULL, 'RESERVED', NULL);
INSERT INTO public.leasehold_once VALUES ('payments', '', 'completed', '37b6986fcc2fcac15fa7cac6f3293209ff392d8f63510e09ae4410329217a7fc', 'COMPLETED', 'id:once:payments::completed', 534750808, 0, '"completed"', '"charged for completed"', '"charged for completed"', 0, NULL, 1799414994937, 1799415004937, 4953014994939, NULL, NULL);
INSERT INTO public.leasehold_once VALUES ('payments', '', 'refused', '6faa13241cbf5f9ac82d0f7f2b0eff65ecf760b0f81d25101b3c349973ee2f4d', 'FAILED', 'id:once:payments::refused', 3006027385, 0, '"refused"', NULL, NULL, 0, 'no money', 1799414994941, 1799415004941, 4953014994942, NULL, NULL);
INSERT INTO public.leasehold_once VALUES ('payments', '', 'unknown', 'e61fd9033b34cbbc92f28cfdd7c568c8bec4c865a376b190f239bf0ca82f40fc', 'PROCESSING', 'id:once:payments::unknown', 2096060071, 0, '"unknown"', NULL, NULL, 1, 'no answer', 1799414994944, 1799414995445, NULL, NULL, NULL);
INSERT INTO public.leasehold_once VALUES ('payments', '', 'effect', '8b904795bd450bdd946be9671d8478adee02516f89c54f6865e21915ac3c0a4c', 'PROCESSING', 'id:once:payments::effect', 391537072, 0, '"effect"', '"charged for effect"', NULL, 1, 'no room for the row', 1799414994946, 1799414995448, NULL, NULL, NULL);
INSERT INTO public.leasehold_once VALUES ('payments', '', 'pending', 'e7b89f9057ed84c5ced4478b055d38b0e97d880eda18c8376abde1ee604074e2', 'PROCESSING', 'id:once:payments::pending', 778720527, 1799415004949, '"pending"', '"charged for pending"', NULL, 0, NULL, 1799414994949, 1799415004949, NULL, NULL, NULL);
INSERT INTO public.leasehold_once VALUES ('parcels', '', 'undoing', '6ff26d8aa5e05d3f10e5e4b6bf307902f7ca9dde956dbc8e04c6ac9e0dce8b6d', 'PROCESSING', 'id:once:parcels::undoing', 2035590223, 0, '"undoing"', NULL, NULL, 1, 'refused, but not undone: no room for the row', 1799414995050, 1799414995554, NULL, 'RESERVED', 'no such street');
INSERT INTO public.leasehold_once VALUES ('payments', '', 'begun', 'd6fed529af092d6bcfc506f63e26737f966fd61cdab9924b1e5b97d65b991e66', 'PROCESSING', 'id:once:payments::begun', 3690569529, 1799415004954, '"begun"', NULL, NULL, 0, NULL, 1799414994954, 1799415004954, NULL, NULL, NULL);
INSERT INTO public.leasehold_once VALUES ('parcels', '', 'accepted', '68b4f731c4743efb714af3f86a4073cd50ffdcbc44238f80fcc1a690cc593a64', 'PROCESSING', 'id:once:parcels::accepted', 3324141523, 0, '"accepted"', NULL, NULL, 0, NULL, 1799414995044, 1799414996046, NULL, 'ACCEPTED', NULL);
INSERT INTO public.leasehold_once VALUES ('parcels', '', 'busy', 'f7a7e167cbd8c66855d13cb046eabaf1f9c1f670d3b81bfa227664fe98a3c48c', 'PENDING', 'id:once:parcels::busy', 1058303180, 0, '"busy"', NULL, NULL, 0, 'the carrier is busy', 1799414995047, 1799414995548, NULL, 'NOT_DONE', NULL);
INSERT INTO public.leasehold_once VALUES ('parcels', '', 'sent', '4a0ab083d2095b7baa68e75fbb378db2f8fc626cbf57e5dd6bb58aa2c95ec145', 'COMPLETED', 'id:once:parcels::sent', 711002619, 0, '"sent"', '"sent is sent"', '"sent is sent"', 0, 'took effect a second time: "sent again"', 1799414995034, 1799415005034, 4953014995040, 'RESERVED', NULL);
INSERT INTO public.leasehold_once VALUES ('parcels', '', 'declined', '8b53a194bb962fda32a743b6d1f43ad87ff87be28cb8af0ad7c7651d2a4ef2b6', 'FAILED', 'id:once:parcels::declined', 184383526, 0, '"declined"', '"sent again"', NULL, 0, 'no such street', 1799414995041, 1799415005041, 4953014995043, 'RESERVED', NULL);
INSERT INTO public.leasehold_once VALUES ('parcels', '', 'reversed', '96b5394541013ab364c01af6bdf4bd34d7184834a3ab0c21279e1d3abb806f29', 'PENDING', 'id:once:parcels::reversed', 3993293296, 0, '"reversed"', '"reversed is sent"', NULL, 1, 'sold out', 1799414995056, 1799414995085, NULL, 'RESERVED', 'sold out');
INSERT INTO public.leasehold_once VALUES ('parcels', '', 'following', 'f20d8741fdff609d659cb220eb69dd06e526e35033560ea8a1cee5ac70b597f8', 'PENDING', 'id:once:parcels::following', 0, 0, '"following"', NULL, NULL, 0, NULL, 1799414995087, 1799414995087, NULL, NULL, NULL);
INSERT INTO public.leasehold_once VALUES ('parcels', '', 'sending', '65f51057755266aac777a66d5c2cffdfd6215228eb5a47f2ccf353b7a4eb0eae', 'PROCESSING', 'id:once:parcels::sending', 3835912639, 1799415005089, '"sending"', NULL, NULL, 0, NULL, 1799414995089, 1799415005089, NULL, 'RESERVED', NULL);


--
-- Data for Name: leasehold_outbox; Type: TABLE DATA; Schema: public; Owner: -
--

INSERT INTO public.leasehold_outbox OVERRIDING SYSTEM VALUE VALUES (1, 'orders', 'sent', '"tea"', 1799414994908, 0, NULL, 100000000000000, 1799414994980, NULL, '576925f9-09fc-4f94-9a33-c0503fbdb750', 0, 0);
INSERT INTO public.leasehold_outbox OVERRIDING SYSTEM VALUE VALUES (2, 'orders', 'dead', '"tea"', 1799414994909, 1, 'no such topic', 100000000000000, NULL, 1799414994981, 'a6a9e806-62a8-49e8-b4ed-fd66f2342bf8', 1799414995181, 0);
INSERT INTO public.leasehold_outbox OVERRIDING SYSTEM VALUE VALUES (3, 'orders', 'delayed', '"tea"', 1799414994909, 1, 'no answer', 100000000000000, NULL, NULL, '847b215f-a14e-4b94-b212-69a4c5cb7837', 1799414995182, 0);
INSERT INTO public.leasehold_outbox OVERRIDING SYSTEM VALUE VALUES (4, 'orders', 'unsent', '1', 1799414994996, 0, NULL, 100000000000000, NULL, NULL, 'e821a3d0-58db-4aeb-8972-eefca412dc38', 0, 0);
INSERT INTO public.leasehold_outbox OVERRIDING SYSTEM VALUE VALUES (5, 'orders', 'unsent', '2', 1799414994996, 0, NULL, 100000000000000, NULL, NULL, '916bf947-4c3b-4510-a63a-23cd7ea01f68', 0, 0);


--
-- Name: leasehold_outbox_id_seq; Type: SEQUENCE SET; Schema: public; Owner: -
--

SELECT pg_catalog.setval('public.leasehold_outbox_id_seq', 5, true);


--
-- Name: leasehold_fence leasehold_fence_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.leasehold_fence
    ADD CONSTRAINT leasehold_fence_pkey PRIMARY KEY (resource);


--
-- Name: leasehold_once leasehold_once_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.leasehold_once
    ADD CONSTRAINT leasehold_once_pkey PRIMARY KEY (work, scope, key);


--
-- Name: leasehold_outbox leasehold_outbox_pkey; Type: CONSTRAINT; Schema: public; Owner: -
--

ALTER TABLE ONLY public.leasehold_outbox
    ADD CONSTRAINT leasehold_outbox_pkey PRIMARY KEY (id);


--
-- Name: leasehold_once_due; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX leasehold_once_due ON public.leasehold_once USING btree (work, due_at_ms) WHERE (expires_at_ms IS NULL);


--
-- Name: leasehold_once_expired; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX leasehold_once_expired ON public.leasehold_once USING btree (work, expires_at_ms) WHERE (expires_at_ms IS NOT NULL);


--
-- Name: leasehold_outbox_dead; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX leasehold_outbox_dead ON public.leasehold_outbox USING btree (id) WHERE ((dead_at_ms IS NOT NULL) AND (sent_at_ms IS NULL));


--
-- Name: leasehold_outbox_sent; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX leasehold_outbox_sent ON public.leasehold_outbox USING btree (sent_at_ms) WHERE (sent_at_ms IS NOT NULL);


--
-- Name: leasehold_outbox_unsent; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX leasehold_outbox_unsent ON public.leasehold_outbox USING btree (id) WHERE ((sent_at_ms IS NULL) AND (dead_at_ms IS NULL));


--
-- Name: leasehold_outbox_waiting; Type: INDEX; Schema: public; Owner: -
--

CREATE INDEX leasehold_outbox_waiting ON public.leasehold_outbox USING btree (topic, key, id) WHERE (COALESCE(sent_at_ms, dead_at_ms) IS NULL);


--
-- Name: leasehold_once leasehold_once_remember; Type: TRIGGER; Schema: public; Owner: -
--

CREATE TRIGGER leasehold_once_remember AFTER DELETE ON public.leasehold_once FOR EACH ROW WHEN (((old.expires_at_ms <= ((EXTRACT(epoch FROM statement_timestamp()) * (1000)::numeric))::bigint) AND ((old.state = 'COMPLETED'::text) OR (old.effect IS NOT NULL)))) EXECUTE FUNCTION public.leasehold_once_remember();


--
-- PostgreSQL database dump complete
--

