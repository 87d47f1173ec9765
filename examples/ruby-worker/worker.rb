# frozen_string_literal: true

# Holds the lease on an invoice, and adds each line of standard input to its amount. See docs/develop/http.md.

require 'pg'
require 'socket'
require_relative 'lease'

def fenced(db, lease)
  db.transaction do
    db.exec_params('SELECT fence.enter($1, $2, $3)', [lease.resource, lease.token, lease.holder])
    yield if block_given?
  end
end

invoice = ARGV.fetch(0) { abort 'usage: worker.rb INVOICE' }
endpoints = ENV.fetch('HIGHWATER_ENDPOINTS', 'http://127.0.0.1:8400').split(',').map(&:strip)
db = PG.connect(ENV.fetch('DATABASE_URL'))
$stdout.sync = true

begin
  Lease.hold(endpoints, "invoices/#{invoice}", "#{Socket.gethostname}:#{Process.pid}", wait: 300) do |lease|
    fenced(db, lease) # the seal
    amount = Integer(db.exec_params('SELECT amount FROM invoices WHERE id = $1', [invoice]).getvalue(0, 0))
    puts "holding token #{lease.token}"
    $stdin.each_line do |line|
      amount += Integer(line, 10)
      lease.check
      fenced(db, lease) { db.exec_params('UPDATE invoices SET amount = $1 WHERE id = $2', [amount, invoice]) }
      puts "amount #{amount}"
    end
  end
rescue Lease::Lost, HighwaterApi::ApiError, PG::Error => e
  abort "stopped: #{e.message}"
end
