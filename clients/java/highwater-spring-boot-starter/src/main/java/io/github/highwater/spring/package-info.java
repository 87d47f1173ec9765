/**
 * Configures Highwater in Spring Boot, and fences Spring's transactions. Start with {@link
 * io.github.highwater.spring.LeaseTemplate}.
 */
package io.github.highwater.spring;
