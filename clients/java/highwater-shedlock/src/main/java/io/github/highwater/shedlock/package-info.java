/**
 * Fences ShedLock's jobs in Spring Boot. See {@link
 * io.github.highwater.shedlock.HighwaterLockProvider}.
 */
package io.github.highwater.shedlock;
