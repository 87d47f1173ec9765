"""Clocks, threads and limits of the process, which work even if the application patches the standard library."""
