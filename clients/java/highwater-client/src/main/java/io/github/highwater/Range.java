package io.github.highwater;

/** Consecutive values of a sequence. Both ends are included. */
public record Range(long first, long last) {}
