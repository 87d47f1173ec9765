package fencemysql

// MariaDB does not say how a transaction ended, but each session counts its statements by kind. This file has the SQL
// that compares those counters before and after the caller's function (the block).
//
// Reading counters costs time for each counter, so only five are read before every block. Over 50 other counters belong
// to statements that commit, and only their sum is needed. That sum is taken from the guard, which has computed it when
// the token was presented: see fence.current_transaction in fence/mysql/sql/claims.sql. The full set of counters is
// read only if the transaction has ended inside the block.
const (
	// namedCounters are the five session counters that are read one by one before the caller's function runs.
	namedCounters = "'Handler_rollback', 'Com_rollback', 'Com_begin', 'Com_set_option', 'Com_unlock_tables'"
	// namedColumns selects three of namedCounters from SESSION_STATUS, as the columns undone, rollbacks and begins.
	namedColumns = "SUM(IF(Variable_name = 'Handler_rollback', Variable_value, 0)) undone, " +
		"SUM(IF(Variable_name = 'Com_rollback', Variable_value, 0)) rollbacks, " +
		"SUM(IF(Variable_name = 'Com_begin', Variable_value, 0)) begins"

	// saveCounters copies namedCounters into the session variable @fence_counters. It also copies @fence_claims, which
	// begins with the guard's number for this transaction, into @fence_start. It must directly follow the presentation
	// of the tokens, so that the counters still match that number. It avoids SET, which the guard takes for the end of
	// the transaction if autocommit is off. It builds one JSON object, which costs the server less than selecting
	// namedColumns.
	saveCounters = "SELECT JSON_OBJECTAGG(Variable_name, Variable_value), @fence_claims " +
		"INTO @fence_counters, @fence_start " +
		"FROM information_schema.SESSION_STATUS WHERE Variable_name IN (" + namedCounters + ")"

	// saved is a subquery with one row, which has what saveCounters has stored: a column for each of namedCounters, and
	// in the column guard, the number by which the guard identifies the transaction.
	saved = "(SELECT JSON_VALUE(@fence_counters, '$.HANDLER_ROLLBACK') undone, " +
		"JSON_VALUE(@fence_counters, '$.COM_ROLLBACK') rollbacks, " +
		"JSON_VALUE(@fence_counters, '$.COM_BEGIN') begins, " +
		"JSON_VALUE(@fence_counters, '$.COM_SET_OPTION') sets, " +
		"JSON_VALUE(@fence_counters, '$.COM_UNLOCK_TABLES') unlocks, " +
		"SUBSTRING_INDEX(@fence_start, ';', 1) guard) saved"

	// savedCommits is the number of committing statements that the session had sent before the caller's function began.
	// It is derived from the guard's transaction number, which is twice a sum of counters, plus 1 if autocommit is on.
	// Subtracting namedCounters from that sum leaves the commits. With autocommit on, the sum already omits
	// Com_set_option and Handler_rollback.
	savedCommits = "(saved.guard DIV 2 - saved.rollbacks - saved.begins - saved.unlocks - " +
		"IF(saved.guard MOD 2, 0, saved.sets + saved.undone))"

	// isCommitCounter matches the counters of the statements that the guard assumes to commit a transaction. Their sum
	// is compared with savedCommits, which is derived from the guard's own sum. So it must omit exactly the counters
	// that fence.current_transaction omits, and namedCounters, which savedCommits leaves out.
	isCommitCounter = "LEFT(Variable_name, 4) = 'Com_' AND LEFT(Variable_name, 9) NOT IN ('Com_show_', 'Com_stmt_') " +
		"AND Variable_name NOT IN (" + namedCounters + ", " + harmlessCounters + ")"
	harmlessCounters = `'Com_admin_commands', 'Com_call_procedure', 'Com_change_db', 'Com_checksum', 'Com_compound_sql',
		'Com_create_temporary_table', 'Com_dealloc_sql', 'Com_delete', 'Com_delete_multi', 'Com_do',
		'Com_drop_temporary_table', 'Com_empty_query', 'Com_execute_immediate', 'Com_execute_sql', 'Com_get_diagnostics',
		'Com_ha_close', 'Com_ha_open', 'Com_ha_read', 'Com_help', 'Com_insert', 'Com_insert_select', 'Com_kill', 'Com_load',
		'Com_prepare_sql', 'Com_release_savepoint', 'Com_replace', 'Com_replace_select', 'Com_resignal',
		'Com_rollback_to_savepoint', 'Com_savepoint', 'Com_select', 'Com_signal', 'Com_update', 'Com_update_multi',
		'Com_xa_recover'`

	// implicitCommits matches the counters of DDL and of the other common statements that commit.
	implicitCommits = "Variable_name RLIKE '^Com_(alter|analyze|check$|create|drop|flush|grant|lock|optimize|" +
		"rename|repair|revoke|truncate)' AND Variable_name NOT LIKE '%temporary%'"
	// isAdministrative matches the counters of statements that the guard assumes to commit, although they are neither
	// COMMIT nor in implicitCommits. Examples are CACHE INDEX, RESET and XA.
	isAdministrative = isCommitCounter + " AND Variable_name <> 'Com_commit' AND NOT (" + implicitCommits + ")"

	// inBlock is a subquery with one row, which counts what the session has done since saveCounters, that is, during
	// the caller's function:
	//
	//   - commits: COMMIT, and statements that commit implicitly, such as DDL.
	//   - rollbacks, begins: the statements ROLLBACK and BEGIN.
	//   - undone: rollbacks in a storage engine, whether of a transaction or of one failed statement.
	//   - administrative: statements such as CACHE INDEX, which are counted in commits but may not have committed. This
	//     is only an upper bound, because it covers the session's whole life.
	inBlock = "(SELECT total.commits - " + savedCommits + " commits, total.rollbacks - saved.rollbacks rollbacks, " +
		"total.begins - saved.begins begins, total.undone - saved.undone undone, administrative " +
		"FROM " + saved + ", (SELECT " + namedColumns + ", SUM(IF(" + isCommitCounter + ", Variable_value, 0)) commits, " +
		"SUM(IF(" + isAdministrative + ", Variable_value, 0)) administrative " +
		"FROM information_schema.SESSION_STATUS) total) in_block"
)
