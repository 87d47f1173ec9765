/**
 * Fenced transactions and seals on PostgreSQL, MariaDB and MySQL. Start with {@link
 * io.github.highwater.jdbc.Fenced} and {@link io.github.highwater.jdbc.Guards}.
 */
package io.github.highwater.jdbc;
