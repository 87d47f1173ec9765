package io.github.highwater.internal.net;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.net.InetAddress;
import java.net.UnknownHostException;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.Test;

class HostTest {
  @Test
  void addressesKeepTheirSlots() throws UnknownHostException {
    String[][] steps = {
      {"1213", "123"}, {"312", "123"}, {"4321", "1234"}, {"234", "423"}, {"356", "653"}
    };
    List<InetAddress> slots = List.of();
    for (String[] step : steps) {
      slots = Host.keepSlots(slots, addresses(step[0]));
      assertEquals(addresses(step[1]), slots, "after a lookup of " + step[0]);
    }
  }

  private static List<InetAddress> addresses(String digits) throws UnknownHostException {
    List<InetAddress> all = new ArrayList<>();
    for (int i = 0; i < digits.length(); i++) {
      all.add(InetAddress.getByAddress(new byte[] {127, 0, 0, (byte) (digits.charAt(i) - '0')}));
    }
    return all;
  }
}
