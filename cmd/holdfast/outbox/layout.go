package outbox

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// A layout is the catalog's description of the table.
type layout struct {
	OID uint32
	// Columns has the type of each column that is not computed.
	Columns map[string]string
	// Sequence is the OID of the sequence of n, or 0 unless it gives all sessions rising values.
	Sequence uint32
	// SequenceFile changes when the sequence is restarted or altered.
	SequenceFile uint32
	// LastValue is that of the sequence, if the user may read it.
	LastValue   *int64
	RowSecurity bool
}

const selectLayout = `SELECT rel::oid,
		(SELECT jsonb_object_agg(attname, atttypid::regtype::text) FROM pg_attribute
			WHERE attrelid = rel AND attnum > 0 AND NOT attisdropped AND attgenerated = ''),
		coalesce(seqrelid, 0), coalesce(pg_relation_filenode(seqrelid), 0),
		CASE WHEN has_sequence_privilege(seqrelid, 'SELECT, USAGE') THEN pg_sequence_last_value(seqrelid) END,
		row_security_active(rel)
	FROM (SELECT $1::text::regclass AS rel) AS outbox
	LEFT JOIN pg_sequence ON seqcache = 1 AND seqincrement > 0 AND NOT seqcycle AND seqrelid = (
		SELECT objid FROM pg_depend JOIN pg_attribute ON (attrelid, attnum) = (refobjid, refobjsubid)
		WHERE refclassid = 'pg_class'::regclass AND refobjid = rel AND attname = 'n' AND classid = 'pg_class'::regclass
			AND EXISTS (SELECT FROM pg_sequence WHERE seqrelid = objid) LIMIT 1)`

// selectPolicy returns an expression that is true if the policies let this user select, update and delete every row. A
// policy that reads a column (a VAR node) may hide rows, so it counts as false.
const selectPolicy = `SELECT string_agg(rule, ' AND ') FROM (
	SELECT format('(%s) AND %s', coalesce(string_agg(qual, ' OR ') FILTER (WHERE polpermissive), 'false'),
		coalesce(string_agg(qual, ' AND ') FILTER (WHERE NOT polpermissive), 'true')) AS rule
	FROM unnest('{r,w,d}'::text[]) AS command LEFT JOIN (
		SELECT polcmd::text, polpermissive,
			CASE WHEN strpos(polqual::text, '{VAR ') > 0 THEN 'false'
				ELSE '(' || pg_get_expr(polqual, polrelid) || ')' END AS qual
		FROM pg_policy WHERE polrelid = $1 AND EXISTS (
			SELECT FROM unnest(polroles) AS grantee
			WHERE CASE grantee WHEN 0 THEN true ELSE pg_has_role(grantee, 'USAGE') END)
	) AS policy ON polcmd IN (command, '*') GROUP BY command) AS rules`

// refreshLayout reads the layout again, since the table may be altered at any time. It fails if rows may be hidden.
func (t *table) refreshLayout(ctx context.Context) error {
	now, err := queryOne[layout](ctx, t, selectLayout, t.name)
	if err != nil {
		return err
	}
	if t.layout.OID != 0 && now.OID != t.layout.OID { // the lock is that of the old table
		return fmt.Errorf("%s was replaced by another table", t.name)
	}
	if t.layout.OID != 0 && now.SequenceFile != t.layout.SequenceFile { // a scanner could miss rows
		return fmt.Errorf("the sequence of %s was restarted or altered", t.name)
	}
	t.layout = now
	t.inspected = time.Now()
	if !now.RowSecurity {
		return nil
	}
	policy, err := queryOne[struct{ SQL string }](ctx, t, selectPolicy, now.OID)
	if err != nil {
		return err
	}
	if allowed, err := t.runScript(ctx, "SELECT "+policy.SQL); allowed || t.conn.IsClosed() {
		return err
	}
	return setupError{fmt.Errorf("row-level security may hide rows of %s from the relay; give its user BYPASSRLS, or "+
		"no restrictive policy and this one: CREATE POLICY holdfast_relay ON %[1]s TO <user> USING (true)", t.name)}
}

func (l *layout) isText(column string) bool {
	return slices.Contains([]string{"text", "character varying", "json", "jsonb"}, l.Columns[column])
}

// payloadSQL returns the SQL of a row's two payloads, as bytea and as text.
func (l *layout) payloadSQL() (bytes, text string) {
	bytes, text = "payload", "NULL::text"
	if l.isText("payload") {
		bytes = "convert_to(payload::text, 'UTF8')"
	}
	if l.isText("payload_text") {
		text = "payload_text::text"
	}
	return bytes, text
}

// sizeSQL returns the SQL of the size of a row's payload.
func (l *layout) sizeSQL() string {
	bytes, text := l.payloadSQL()
	return fmt.Sprintf("coalesce(octet_length(%s), octet_length(%s), 0)", bytes, text)
}

// createdAt returns the SQL of the time at which a row was inserted, which is NULL if the table does not record it.
func (l *layout) createdAt() string {
	if l.Columns["created_at"] == "timestamp with time zone" {
		return "created_at"
	}
	return "NULL::timestamptz"
}
