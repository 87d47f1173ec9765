package io.github.highwater;

import java.time.Duration;
import java.util.Map;

/**
 * A lease as the cluster reported it. It may have ended since.
 *
 * @param remaining how long the lease lasts without another renewal
 * @param metadata the holder's JSON object, or an empty map
 */
public record LeaseInfo(
    String resource, String holder, long token, Duration remaining, Map<String, Object> metadata) {}
