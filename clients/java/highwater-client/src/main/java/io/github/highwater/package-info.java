/** Leases with fencing tokens, and sequences. Start at {@link io.github.highwater.Client}. */
package io.github.highwater;
