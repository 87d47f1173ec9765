# frozen_string_literal: true

require 'highwater_api'
require 'json'
require 'securerandom'
require 'uri'

# A lease that a thread renews, on top of a generated client. docs/develop/http.md explains it.
class Lease
  class Lost < StandardError; end

  TTL = 10 # seconds, like all times here
  ATTEMPT_TIMEOUT = 2

  attr_reader :resource, :holder, :token

  def self.hold(endpoints, resource, holder, wait:)
    lease = new(endpoints, resource, holder)
    lease.acquire(wait)
    renewer = Thread.new { lease.keep_renewing }
    yield lease
  ensure
    renewer&.kill
    lease.release if lease&.token
  end

  def initialize(endpoints, resource, holder)
    raise ArgumentError, 'the generated client cannot send a name with a space' if resource.include?(' ')

    @nodes = endpoints.map { |url| connect(URI(url)) }
    @resource = resource
    @holder = holder
  end

  def acquire(wait)
    key = SecureRandom.hex
    give_up = now + wait
    lease, started = call(give_up + TTL) do |node|
      wait_ms = ([give_up - now, 0].max * 1000).round
      request = HighwaterApi::Acquire.new(holder: holder, ttl_ms: TTL * 1000, wait_ms: wait_ms)
      node.acquire(resource, request, idempotency_key: key)
    end
    @token = lease.token
    @deadline = deadline(lease, started)
  end

  def keep_renewing
    loop do
      sleep [@deadline - now - (TTL * 0.75), 0].max
      lease, started = call(@deadline) { |node| node.renew(resource, HighwaterApi::Renew.new(token: token)) }
      check # a late response must not revive the lease
      @deadline = deadline(lease, started)
    end
  rescue StandardError => e
    @failure = e
  end

  def check
    raise Lost, "lost the lease on #{resource}: #{@failure.message}" if @failure
    raise Lost, "the lease on #{resource} was not renewed in time" if @deadline - now < TTL / 8.0
  end

  def release
    call(now + TTL) { |node| node.release(resource, token: token) }
  rescue HighwaterApi::ApiError => e
    warn "cannot release #{resource}, so it will expire: #{e.message}" unless e.code == 410
  end

  private

  def now = Process.clock_gettime(Process::CLOCK_MONOTONIC)

  def deadline(lease, started) = started + [TTL, lease.remaining_ms / 1000.0].min

  # Returns the response, and the time at which its attempt started.
  def call(give_up)
    started = now
    [yield(@nodes.first), started]
  rescue HighwaterApi::ApiError => e
    raise unless retry?(e) && now < give_up

    warn "retrying: #{e.message}" if e.code&.zero? # no connection
    @nodes = @nodes.rotate
    sleep rand(0.05..0.15)
    retry
  end

  def retry?(error)
    status = error.code.to_i # 0 if no response arrived
    return JSON.parse(error.response_body)['reason'] == 'wait-again' if status == 409

    status.zero? || status == 429 || status >= 500
  end

  def connect(url)
    config = HighwaterApi::Configuration.new
    config.scheme = url.scheme
    config.host = "#{url.host}:#{url.port}"
    config.timeout = ATTEMPT_TIMEOUT
    config.access_token = ENV.fetch('HIGHWATER_API_KEY', nil)
    HighwaterApi::LeasesApi.new(HighwaterApi::ApiClient.new(config))
  end
end
