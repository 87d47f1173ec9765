package fencemysql

// MariaDB does not say how a transaction ended, but each session counts its statements by kind. This file has the SQL
// that compares those counters with their values at the start of a block.
//
// Every block pays for the first reading, whose cost grows with the number of counters. Over 50 kinds of statement
// commit, so their sum is taken from the guard, which has just computed it: see fence.current_transaction in
// fence/mysql/sql/claims.sql. Only a block whose transaction has ended reads all the counters.
const (
	// namedCounters are the counters that are needed one by one, and namedColumns turns them into columns for inBlock.
	namedCounters = "'Handler_rollback', 'Com_rollback', 'Com_begin', 'Com_set_option', 'Com_unlock_tables'"
	namedColumns  = "SUM(IF(Variable_name = 'Handler_rollback', Variable_value, 0)) undone, " +
		"SUM(IF(Variable_name = 'Com_rollback', Variable_value, 0)) rollbacks, " +
		"SUM(IF(Variable_name = 'Com_begin', Variable_value, 0)) begins"

	// saveCounters stores the named counters and the guard's claims in session variables. It must directly follow the
	// presentation of the tokens. It does not use SET, which can void a claim. One JSON object costs the server less
	// than namedColumns.
	saveCounters = "SELECT JSON_OBJECTAGG(Variable_name, Variable_value), @fence_claims " +
		"INTO @fence_counters, @fence_start " +
		"FROM information_schema.SESSION_STATUS WHERE Variable_name IN (" + namedCounters + ")"

	// saved is a table with one row: the named counters and the guard's transaction number, as of saveCounters.
	saved = "(SELECT JSON_VALUE(@fence_counters, '$.HANDLER_ROLLBACK') undone, " +
		"JSON_VALUE(@fence_counters, '$.COM_ROLLBACK') rollbacks, " +
		"JSON_VALUE(@fence_counters, '$.COM_BEGIN') begins, " +
		"JSON_VALUE(@fence_counters, '$.COM_SET_OPTION') sets, " +
		"JSON_VALUE(@fence_counters, '$.COM_UNLOCK_TABLES') unlocks, " +
		"SUBSTRING_INDEX(@fence_start, ';', 1) guard) saved"

	// savedCommits is the number of committing statements that the session had sent before the block. It is the guard's
	// sum of counters without the named counters. The guard's transaction number is twice that sum, plus 1 if
	// autocommit is on, in which case the sum lacks two of the named counters.
	savedCommits = "(saved.guard DIV 2 - saved.rollbacks - saved.begins - saved.unlocks - " +
		"IF(saved.guard MOD 2, 0, saved.sets + saved.undone))"

	// isCommitCounter matches the counters of the statements that the guard takes for a commit. These are the counters
	// in savedCommits, so it must leave out the same counters as the guard.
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
	// isAdministrative matches the other statements that the guard takes for a commit, such as CACHE INDEX, RESET and XA.
	isAdministrative = isCommitCounter + " AND Variable_name <> 'Com_commit' AND NOT (" + implicitCommits + ")"

	// inBlock is a table with one row, which counts what has happened since saveCounters:
	//
	//   - commits: COMMIT, and statements that commit implicitly, such as DDL.
	//   - rollbacks, begins: the statements ROLLBACK and BEGIN.
	//   - undone: rollbacks in a storage engine, whether of a transaction or of one failed statement.
	//   - administrative: an upper bound on such statements among the commits. It covers the session's whole life.
	inBlock = "(SELECT total.commits - " + savedCommits + " commits, total.rollbacks - saved.rollbacks rollbacks, " +
		"total.begins - saved.begins begins, total.undone - saved.undone undone, administrative " +
		"FROM " + saved + ", (SELECT " + namedColumns + ", SUM(IF(" + isCommitCounter + ", Variable_value, 0)) commits, " +
		"SUM(IF(" + isAdministrative + ", Variable_value, 0)) administrative " +
		"FROM information_schema.SESSION_STATUS) total) in_block"
)
